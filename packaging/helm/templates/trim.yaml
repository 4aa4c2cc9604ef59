{{- /*
Jobs that remove the servers for which this revision has no pods. They ask the cluster, because a rollback renders nothing: it runs
the hooks of the revision that it goes back to. A job runs before the change, and again after it for servers that joined meanwhile.
*/}}
{{- $name := include "keychaindb.name" . }}
{{- $namespace := .Release.Namespace }}
{{- $tls := .Values.tls }}
{{- $domain := ternary "" (printf ".%s.svc" $namespace) $tls.perPod }}
{{- $hosts := list }}
{{- range until (int (min .Values.members 3)) }}
  {{- $hosts = append $hosts (printf "%s-%d.%s-servers%s" $name . $name $domain) }}
{{- end }}
{{- $hosts = append $hosts (print $name $domain) }}
{{- $isServing := lookup "apps/v1" "StatefulSet" $namespace $name | dig "status" "readyReplicas" 0 }}

{{- /* The hooks of each job. An upgrade that is seen to stop no server has none, so none can block a correction. */}}
{{- $jobs := dict "rollback" "pre-rollback,post-rollback" }}
{{- if not (include "keychaindb.seesCluster" .) }}
  {{- /* `kubectl apply` can't change a job, so other values give another one. */}}
  {{- $jobs = dict (list .Chart.Version .Values | toJson | sha256sum | trunc 8 | print "upgrade-") "pre-upgrade,post-upgrade" }}
{{- else if include "keychaindb.leaving" . }}
  {{- $jobs = merge $jobs (dict "upgrade" "pre-upgrade" "upgraded" "post-upgrade") }}
{{- end }}

{{- range $job, $hooks := $jobs }}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}-{{ $job }}
  labels: {{- include "keychaindb.labels" $ | nindent 4 }}
  annotations:
    helm.sh/hook: {{ $hooks }}
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  backoffLimit: 1
  # A pod that could not start must not remove servers long after Helm has given up.
  activeDeadlineSeconds: 240
  ttlSecondsAfterFinished: 3600
  template:
    metadata:
      labels: {{- include "keychaindb.labels" $ | nindent 8 }}
    spec:
      {{- include "keychaindb.pod" $ | nindent 6 }}
      restartPolicy: Never
      containers:
        - name: trim
          {{- include "keychaindb.jobContainer" $ | nindent 10 }}
          args:
            - member
            - trim
            - {{ $name }}={{ int $.Values.members }}
            - {{ $name }}-replica={{ int $.Values.readReplicas }}
            - --timeout=10s
            {{- if not (and (eq $job "upgrade") $isServing) }}
            - --if-running
            {{- end }}
          # Before the change, this lists the present members. If some must leave, the job needs an answer.
          envFrom:
            - configMapRef: { name: {{ $name }}, optional: true }
          env: {{- include "keychaindb.clientEnv" (dict "host" (join ":7400," $hosts) "file" (ternary (print $name "-0") "tls" $tls.perPod)) | nindent 12 }}
          resources:
            requests: { cpu: 100m, memory: 128Mi }
            limits: { memory: 256Mi }
          volumeMounts:
            - { name: certs, mountPath: /certs, readOnly: true }
      volumes:
        - name: certs
          secret:
            secretName: {{ include "keychaindb.serverSecret" $ | quote }}
            defaultMode: 0440
            # Argo CD runs the hooks of an upgrade before its first sync, too.
            optional: true
{{- end }}
