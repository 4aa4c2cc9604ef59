{{- $name := include "keychaindb.name" . }}
{{- $members := list }}
{{- range until (int .Values.members) }}
  {{- $members = append $members (printf "%s-%d=%s-%d.%s-servers:7100" $name . $name . $name) }}
{{- end }}
# The list is not part of the pods, so that another number of members restarts none of them.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}
  labels: {{- include "keychaindb.labels" . | nindent 4 }}
data:
  KEYCHAINDB_CLUSTER: {{ join "," $members }}
  {{- with include "keychaindb.layout" . }}
  # For the jobs of the next upgrade or rollback.
  CHAIN_LAYOUT: {{ . }}
  {{- end }}

{{- range $set, $count := dict $name .Values.members (print $name "-replica") .Values.readReplicas }}
{{- if $count }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $set }}
  labels:
    app.kubernetes.io/name: {{ $set }}
    {{- include "keychaindb.labels" $ | nindent 4 }}
spec:
  selector: { app.kubernetes.io/name: {{ $set }} }
  ports:
    - { name: clients, port: 7400, targetPort: clients }
---
# Gives each server a name of its own, also before it is ready: the servers need each other to become ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ $set }}-servers
  labels:
    app.kubernetes.io/name: {{ $set }}
    app.kubernetes.io/component: servers
    {{- include "keychaindb.labels" $ | nindent 4 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: { app.kubernetes.io/name: {{ $set }} }
  ports:
    - { name: servers, port: 7100, targetPort: servers }
    - { name: clients, port: 7400, targetPort: clients }
{{- if $.Values.disruptionBudget }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ $set }}
  labels: {{- include "keychaindb.labels" $ | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: { app.kubernetes.io/name: {{ $set }} }
{{- end }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $set }}
  labels:
    app.kubernetes.io/name: {{ $set }}
    {{- include "keychaindb.labels" $ | nindent 4 }}
spec:
  serviceName: {{ $set }}-servers
  replicas: {{ int $count }}
  # A new cluster begins when all of its members run. An update still takes one after the other.
  podManagementPolicy: Parallel
  selector:
    matchLabels: { app.kubernetes.io/name: {{ $set }} }
  template: {{- include "keychaindb.serverPod" (dict "Values" $.Values "Release" $.Release "Capabilities" $.Capabilities "set" $set) | nindent 4 }}
  volumeClaimTemplates:
    - metadata: { name: data }
      spec:
        accessModes: [ReadWriteOnce]
        resources: { requests: { storage: {{ $.Values.storage.size }} } }
        {{- with $.Values.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
{{- end }}
{{- end }}
