{{- define "keychaindb.name" -}}
{{ .Release.Name }}{{ if not (contains "keychaindb" .Release.Name) }}-keychaindb{{ end }}
{{- end }}

{{/* Every object of a release has these. Selectors use app.kubernetes.io/name alone: that of a StatefulSet can never change. */}}
{{- define "keychaindb.labels" -}}
app.kubernetes.io/part-of: keychaindb
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{- define "keychaindb.serverSecret" -}}
{{ .Values.tls.existingSecret | default (print (include "keychaindb.name" .) "-tls") }}
{{- end }}

{{/* The fields that the pods of servers and of the job share. */}}
{{- define "keychaindb.pod" -}}
enableServiceLinks: false
automountServiceAccountToken: false
securityContext: {{- toYaml .Values.podSecurityContext | nindent 2 }}
{{- range $field, $value := pick .Values "imagePullSecrets" "nodeSelector" "tolerations" "priorityClassName" "serviceAccountName" }}
{{- if $value }}
{{ dict $field $value | toYaml }}
{{- end }}
{{- end }}
{{- end }}

{{- define "keychaindb.container" -}}
image: {{ .Values.image | quote }}
imagePullPolicy: {{ .Values.imagePullPolicy }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: { drop: [ALL] }
{{- end }}

{{/* The variables of client commands in a pod. `file` names the certificate and its key in /certs. */}}
{{- define "keychaindb.clientEnv" -}}
- { name: KEYCHAINDB_ENDPOINTS, value: "{{ .host }}:7400" }
- { name: KEYCHAINDB_CACERT, value: /certs/ca.crt }
- { name: KEYCHAINDB_CERT, value: /certs/{{ .file }}.crt }
- { name: KEYCHAINDB_KEY, value: /certs/{{ .file }}.key }
{{- end }}

{{- define "keychaindb.exec" -}}
kubectl exec -n {{ .Release.Namespace }} {{ include "keychaindb.name" . }}-0 -- keychaindb
{{- end }}

{{/* The pods of the StatefulSet `set` that go when it shrinks to `count`, each after a space. */}}
{{- define "keychaindb.leaving" -}}
{{- $present := lookup "apps/v1" "StatefulSet" .namespace .set | dig "spec" "replicas" 0 }}
{{- range untilStep (int .count) (int $present) 1 }} {{ $.set }}-{{ . }}{{ end }}
{{- end }}
