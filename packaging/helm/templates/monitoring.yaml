{{- $name := include "keychaindb.name" . }}
{{- $monitoring := .Values.monitoring }}
{{- $labels := merge (include "keychaindb.labels" . | fromYaml) $monitoring.labels }}
{{- $job := print "keychaindb/" $name }}

{{- if $monitoring.serviceMonitor }}
{{- $secret := $monitoring.clientSecret | default (print $name "-client-prometheus") | quote }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ $name }}
  labels: {{- toYaml $labels | nindent 4 }}
spec:
  selector:
    matchLabels:
      app.kubernetes.io/component: servers
      {{- include "keychaindb.labels" . | nindent 6 }}
  endpoints:
    - port: clients
      scheme: https
      interval: {{ $monitoring.interval }}
      tlsConfig:
        # Prometheus dials the address of a pod. Every server's certificate has this name.
        serverName: localhost
        ca: { secret: { name: {{ $secret }}, key: ca.crt } }
        cert: { secret: { name: {{ $secret }}, key: tls.crt } }
        keySecret: { name: {{ $secret }}, key: tls.key }
      relabelings:
        - { action: replace, targetLabel: job, replacement: {{ $job }} }
        # The address changes with each new pod, and would begin new series.
        - { action: replace, targetLabel: instance, sourceLabels: [__meta_kubernetes_pod_name] }
{{- end }}

{{- if $monitoring.alerts }}
{{- /* Each series gets a selector. Otherwise the rules of two releases would both fire for each cluster. */}}
{{- $selected := printf "${1}{job=%q,namespace=%q}" $job .Release.Namespace }}
{{- $alerts := .Files.Get "files/alerts.json" | fromJson }}
{{- range $alerts.groups }}
  {{- range .rules }}
    {{- $_ := set . "expr" (regexReplaceAll `\b(up|(?:keychaindb|process|nodejs)_\w+)\b` .expr $selected | replace "}{" ",") }}
  {{- end }}
{{- end }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ $name }}
  labels: {{- toYaml $labels | nindent 4 }}
spec: {{- toYaml $alerts | nindent 2 }}
{{- end }}

{{- if $monitoring.dashboard }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}-dashboard
  labels:
    grafana_dashboard: "1"
    {{- toYaml $labels | nindent 4 }}
data:
  keychaindb.json: {{ .Files.Get "files/dashboard.json" | toJson }}
{{- end }}
