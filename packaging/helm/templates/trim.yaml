{{- /*
Jobs that remove the servers for which this revision has no pods, and admit again those for which it has. They ask the cluster, because a rollback renders nothing: it runs
the hooks of the revision that it goes back to. A job runs before the change, and again after it for servers that joined meanwhile.

If the layout changes, the job first lifts the chain's length, and length.yaml sets the new one afterwards. Under a length, new members
would join as replicas without a vote, and a member in the chain could not be removed without falling below the minimum of copies.
*/}}
{{- $name := include "keychaindb.name" . }}
{{- $namespace := .Release.Namespace }}
{{- $layout := include "keychaindb.layout" . }}
{{- $isServing := lookup "apps/v1" "StatefulSet" $namespace $name | dig "status" "readyReplicas" 0 }}
{{- $isGrowing := false }}
{{- range $set, $count := dict $name .Values.members (print $name "-replica") .Values.readReplicas }}
  {{- $present := lookup "apps/v1" "StatefulSet" $namespace $set | dig "spec" "replicas" 0 }}
  {{- $isGrowing = or $isGrowing (gt (int $count) (int $present)) }}
{{- end }}

{{- /* The hooks of each job. An upgrade that is seen to keep its servers and its layout has none, so none can block a correction. */}}
{{- $jobs := dict "rollback" "pre-rollback,post-rollback" }}
{{- if not (include "keychaindb.seesCluster" .) }}
  {{- $jobs = dict (print "upgrade-" (include "keychaindb.valuesHash" .)) "pre-upgrade,post-upgrade" }}
{{- else if include "keychaindb.leaving" . }}
  {{- $jobs = merge $jobs (dict "upgrade" "pre-upgrade" "upgraded" "post-upgrade") }}
{{- else if or $isGrowing (ne $layout (lookup "v1" "ConfigMap" $namespace $name | dig "data" "CHAIN_LAYOUT" "")) }}
  {{- $jobs = merge $jobs (dict "upgrade" "pre-upgrade") }}
{{- end }}

{{- range $job, $hooks := $jobs }}
{{- $needsAnswer := and (eq $job "upgrade") $isServing }}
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
          {{- include "keychaindb.container" $ | nindent 10 }}
          # CHAIN_LAYOUT is that of the present revision. During `wait` the members outside the chain enter it.
          command:
            - sh
            - -c
            - |
              if [ "$CHAIN_LAYOUT" != "{{ $layout }}" ]; then
                if keychaindb chain length 0 --timeout=10s; then
                  keychaindb wait --timeout=20s
                {{- if $needsAnswer }}
                else
                  exit 1
                {{- end }}
                fi
              fi
              exec keychaindb "$@"
            - sh
          args:
            - member
            - trim
            - {{ $name }}={{ int $.Values.members }}
            - {{ $name }}-replica={{ int $.Values.readReplicas }}
            - --timeout=10s
            {{- if not $needsAnswer }}
            - --if-running
            {{- end }}
          # Before the change, this lists the present members. If some must leave, the job needs an answer.
          envFrom:
            - configMapRef: { name: {{ $name }}, optional: true }
          env: {{- include "keychaindb.operatorEnv" $ | nindent 12 }}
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
