{{- if .Values.auth.enabled }}
{{- $name := include "keychaindb.name" . }}
{{- $tls := .Values.tls }}

{{- /* The job and `kubectl exec` log in with a server's certificate, which may do everything anyway. */}}
{{- $root := dict "roles" (list "root") }}
{{- $users := dict "root" $root }}
{{- $secrets := list }}
{{- range $user, $given := .Values.auth.users }}
  {{- $declared := pick $given "roles" }}
  {{- with $given.passwordSecret }}
    {{- $_ := set $declared "passwordFile" (printf "/passwords/%d/password" (len $secrets)) }}
    {{- $secrets = append $secrets . }}
  {{- end }}
  {{- $_ := set $users $user $declared }}
{{- end }}
{{- $_ := set $users (ternary (print $name "-0") $tls.commonName $tls.perPod) $root }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}-users
  labels: {{- include "keychaindb.labels" . | nindent 4 }}
data:
  users.json: {{ dict "users" $users "roles" .Values.auth.roles | toJson | quote }}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}-users
  labels: {{- include "keychaindb.labels" . | nindent 4 }}
  annotations:
    helm.sh/hook: post-install,post-upgrade,post-rollback
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  template:
    metadata:
      labels: {{- include "keychaindb.labels" . | nindent 8 }}
    spec:
      {{- include "keychaindb.pod" . | nindent 6 }}
      restartPolicy: Never
      containers:
        - name: users
          {{- include "keychaindb.container" . | nindent 10 }}
          args: [auth, apply, /users/users.json, --timeout=60s, --prune={{ .Values.auth.prune }}]
          {{- $host := ternary $name (print $name "." .Release.Namespace ".svc") $tls.perPod }}
          env: {{- include "keychaindb.clientEnv" (dict "host" $host "file" (ternary (print $name "-0") "tls" $tls.perPod)) | nindent 12 }}
          resources:
            requests: { cpu: 100m, memory: 128Mi }
            limits: { memory: 256Mi }
          volumeMounts:
            - { name: certs, mountPath: /certs, readOnly: true }
            - { name: users, mountPath: /users, readOnly: true }
            {{- range $i, $_ := $secrets }}
            - { name: password-{{ $i }}, mountPath: /passwords/{{ $i }}, readOnly: true }
            {{- end }}
      volumes:
        - name: certs
          secret: { secretName: {{ include "keychaindb.serverSecret" . | quote }}, defaultMode: 0440 }
        - name: users
          configMap: { name: {{ $name }}-users }
        {{- range $i, $secret := $secrets }}
        - name: password-{{ $i }}
          secret: { secretName: {{ quote $secret }}, defaultMode: 0440 }
        {{- end }}
{{- end }}
