{{- /* Refuses what the schema can't see, or can't explain. */}}
{{- $name := include "keychaindb.name" . }}
{{- if or (gt (len $name) 44) (not (regexMatch "^[a-z][a-z0-9-]*$" $name)) }}
  {{- fail (printf "%s can't name pods and services: choose a release name that begins with a letter, has no dot, and makes it at most 44 characters long" $name) }}
{{- end }}

{{- /* A cluster that has more members already keeps them. */}}
{{- if and .Release.IsInstall (gt (int .Values.members) 7) }}
  {{- fail (printf "members is %d, but at most 7 servers vote: lower members, and raise readReplicas" (int .Values.members)) }}
{{- end }}
{{- with .Values.chainLength }}
  {{- if gt (int .) (int $.Values.members) }}
    {{- fail (printf "chainLength is %d, but may be at most members, which is %d: raise members, or lower chainLength (0 puts all members in the chain)" (int .) (int $.Values.members)) }}
  {{- end }}
{{- end }}
{{- range $pod, $_ := .Values.podZones }}
  {{- if not (regexMatch (printf "^%s(-replica)?-(0|[1-9][0-9]*)$" $name) $pod) }}
    {{- fail (printf "podZones names %s, which is no pod of this release: they are called %s-0, %s-replica-0 and so on" $pod $name $name) }}
  {{- end }}
{{- end }}

{{- with .Values.tls }}
  {{- if and .existingSecret .certManager.enabled }}
    {{- fail "set only one of tls.existingSecret and tls.certManager.enabled" }}
  {{- else if and .perPod (not .existingSecret) }}
    {{- fail "tls.perPod needs tls.existingSecret" }}
  {{- else if has .commonName (append .clients "prometheus") }}
    {{- fail (printf "the client %s could act as a server: change tls.commonName" .commonName) }}
  {{- end }}
{{- end }}

{{- /* An upgrade only warns: a new name needs a restart of all pods at once. */}}
{{- if .Release.IsInstall }}
  {{- with include "keychaindb.sharedNameWarning" . }}
    {{- fail . }}
  {{- end }}
{{- end }}

{{- if and .Values.auth.certificateOptional (not .Values.auth.enabled) }}
  {{- fail "auth.certificateOptional needs auth.enabled, or everybody could read and write all keys" }}
{{- else if and .Values.auth.users (not .Values.auth.enabled) }}
  {{- fail "auth.users needs auth.enabled" }}
{{- end }}
{{- range $user, $given := .Values.auth.users }}
  {{- range without $given.roles "root" }}
    {{- if not (hasKey $.Values.auth.roles .) }}
      {{- fail (printf "the user %s has the role %s, which auth.roles lacks" $user .) }}
    {{- end }}
  {{- end }}
{{- end }}

{{- with .Values.archive }}
  {{- if and .url .existingClaim }}
    {{- fail "set only one of archive.url and archive.existingClaim" }}
  {{- else if and (or .url .existingClaim) (eq (empty .keySecret) (not .plain)) }}
    {{- fail "the archive needs either archive.keySecret or archive.plain" }}
  {{- else if and (or .restore .keySecret) (not (or .url .existingClaim)) }}
    {{- fail "the archive needs archive.url or archive.existingClaim" }}
  {{- end }}
{{- end }}

{{- with .Values.monitoring }}
  {{- if and .alerts (not .serviceMonitor) }}
    {{- fail "monitoring.alerts needs monitoring.serviceMonitor" }}
  {{- else if and .serviceMonitor $.Values.tls.existingSecret (not .clientSecret) }}
    {{- fail "/metrics needs a certificate: with tls.existingSecret, set monitoring.clientSecret" }}
  {{- end }}
{{- end }}
