# docs/kubernetes.md has the procedures. NAME is the name of the release, with "-keychaindb" appended unless it has that word.

# Built from packaging/docker/Dockerfile.
image: keychaindb:0.8.0
imagePullPolicy: IfNotPresent
imagePullSecrets: []

# Servers that vote and store each write, behind the service NAME. At most seven: three tolerate the loss of one, five of two, seven of three.
members: 3
# How many of the members a write waits for, such as 3 of 5. The others keep their votes, and step in when one fails. Jobs run
# `keychaindb chain length`. 0: all members, unless you set a length by hand. It must be at least a majority of the members.
chainLength: 0
# Servers that answer reads and watches, behind the service NAME-replica. No write waits for them, unless one steps in under a length.
readReplicas: 0

# The volume of each server. Kubernetes refuses a later change: to grow a volume, edit its claim.
storage:
  size: 10Gi
  # Empty: the default class.
  className: ""

# A server sizes its caches by the memory limit.
resources:
  requests: { cpu: 500m, memory: 512Mi }
  limits: { memory: 1Gi }

# Certificates come from `existingSecret`, or from cert-manager, or else from Helm. Helm keeps its CA in the secret NAME-ca for
# ten years, and issues all other certificates again at each upgrade. `helm template`, and so Argo CD, can't read that secret:
# there a job in the cluster makes and renews the same secrets. A later change of the source must keep the CA and the
# common name, or restarted servers can't reach the others.
tls:
  # Each name gets the secret NAME-client-<name> with ca.crt, tls.crt and tls.key, except with `existingSecret`.
  clients: [app]
  # Further host names and IP addresses in the servers' certificate.
  extraHosts: []
  # The life of the certificates that Helm or cert-manager issues.
  days: 365
  # All servers share one certificate with this common name. Its holder may do everything.
  commonName: keychaindb-server
  # `helm template` prints a new CA and its certificates, in place of that job. Applying a second rendering locks the clients out.
  renderOnce: false
  # A secret with ca.crt, tls.crt and tls.key. The certificate needs `commonName`, the usages serverAuth and clientAuth, and the
  # hosts localhost, NAME.<namespace>.svc and *.NAME-servers.<namespace>.svc.
  existingSecret: ""
  # That secret has ca.crt, and <pod>.crt and <pod>.key from `keychaindb certs server/<pod>=…` for each pod.
  perPod: false
  certManager:
    enabled: false
    # An issuer that fills ca.crt, such as { kind: ClusterIssuer, name: internal }. Every certificate of its CA is admitted as a
    # client, under its common name. So each release that shares the issuer needs its own `commonName`, and its own names in
    # `clients`. Empty: a CA for this release alone.
    issuerRef: {}
    # No other release uses that issuer, so the default `commonName` is safe.
    exclusiveIssuer: false

# Without this, each client with a certificate may read and write all keys. A job runs `keychaindb auth apply` after each install
# and upgrade. To go back, also run `keychaindb auth disable`.
auth:
  enabled: false
  # A certificate logs in as the user of its common name. `passwordSecret` names a secret with the key `password`.
  #   app: { roles: [app] }
  #   ann: { roles: [root], passwordSecret: ann }
  users: {}
  # A permission has an `access` (read, write, both), and a `key`, a `prefix`, or `from` and `to`.
  #   app: [{ access: both, prefix: app/ }]
  roles: {}
  # Remove users and roles that are not listed here.
  prune: true
  # Admit clients with a password and no certificate. Set it in a later upgrade: until the job has run, nobody needs a password.
  certificateOptional: false

# Continuous backup (docs/backup.md), to `url` or to `existingClaim`.
archive:
  # s3://bucket/path
  url: ""
  # A secret with variables such as AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY, AWS_REGION and AWS_ENDPOINT_URL.
  credentialsSecret: ""
  # A claim with the mode ReadWriteMany.
  existingClaim: ""
  # A secret whose entry `key` encrypts the archive: `openssl rand -hex 32`. Keep a copy outside Kubernetes.
  keySecret: ""
  # Do not encrypt.
  plain: false
  keep: 7d
  # What happens if the volumes of all members are empty, and the archive is not. `latest`, a revision, or a time such as
  # 2026-12-28T10:00:00Z restores. Empty: the servers wait. Clear a revision or a time
  # afterwards, or the next loss of all volumes goes back to it again. With a target, servers also wait if the archive is empty.
  restore: ""
  # The timeline to restore, if the archive has several.
  timeline: ""

# How strictly members are kept apart: `required` leaves a pod pending rather than break the rule. For replicas it is a preference.
spread:
  # At most one member on a node.
  nodes: required
  # Evenly over the zones.
  zones: preferred

# A server's --zone is its pod's label topology.kubernetes.io/zone, which Kubernetes 1.35 and later copy from the node. An entry here
# replaces the label, and does not move the pod.
#   keychaindb-0: eu-west-1a
podZones: {}

# Draining nodes evicts one member, and one replica, at a time.
disruptionBudget: true

monitoring:
  # For the Prometheus operator. The scrape job is keychaindb/NAME.
  serviceMonitor: false
  # A PrometheusRule with the alerts, for this release alone. It needs `serviceMonitor`.
  alerts: false
  # A ConfigMap for Grafana's sidecar. One dashboard shows all releases.
  dashboard: false
  # The labels by which your Prometheus selects monitors and rules.
  labels: {}
  # Some alerts fire after 10 s, so with a longer interval one unlucky scrape raises them.
  interval: 5s
  # With `tls.existingSecret`: a secret with ca.crt, tls.crt and tls.key of a client.
  clientSecret: ""

# Further flags of each server, such as --history-age=1h.
extraArgs: []
extraEnv: []
extraVolumes: []
extraVolumeMounts: []
podLabels: {}
podAnnotations: {}
nodeSelector: {}
tolerations: []
priorityClassName: ""
# An existing account, such as one with a cloud role for the archive. Servers never call the API of Kubernetes.
serviceAccountName: ""
clusterDomain: cluster.local
# OpenShift chooses the user and the groups itself: there the chart leaves out those that are 1000.
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 1000
  runAsGroup: 1000
  fsGroup: 1000
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: { type: RuntimeDefault }
