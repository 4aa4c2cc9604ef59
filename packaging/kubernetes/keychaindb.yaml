# Three servers with TLS. First make their certificates, and put them into a secret:
#
#   for i in 0 1 2; do
#     keychaindb certs server/keychaindb-$i=keychaindb-$i.keychaindb-servers,keychaindb,localhost,127.0.0.1
#   done
#   keychaindb certs client/app operator/admin
#   kubectl create secret generic keychaindb-certs --from-file=certs/ca.crt \
#     $(for i in 0 1 2; do for end in crt key; do echo --from-file=certs/keychaindb-$i.$end; done; done)
#   kubectl apply -f packaging/kubernetes/keychaindb.yaml
#
# Clients in the cluster connect to keychaindb:7400, with ca.crt, app.crt and app.key.
apiVersion: v1
kind: Service
metadata:
  name: keychaindb
  labels: { app.kubernetes.io/name: keychaindb }
spec:
  selector: { app.kubernetes.io/name: keychaindb }
  ports:
    - { name: clients, port: 7400, targetPort: clients }
---
# Gives each server a name of its own, also before it is ready: the servers need each other to become ready.
apiVersion: v1
kind: Service
metadata:
  name: keychaindb-servers
  labels: { app.kubernetes.io/name: keychaindb }
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: { app.kubernetes.io/name: keychaindb }
  ports:
    - { name: servers, port: 7100, targetPort: servers }
    - { name: clients, port: 7400, targetPort: clients }
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: keychaindb
spec:
  maxUnavailable: 1
  selector:
    matchLabels: { app.kubernetes.io/name: keychaindb }
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: keychaindb
  labels: { app.kubernetes.io/name: keychaindb }
spec:
  serviceName: keychaindb-servers
  replicas: 3
  # A new cluster begins when most of its servers run. An update still takes one after the other.
  podManagementPolicy: Parallel
  selector:
    matchLabels: { app.kubernetes.io/name: keychaindb }
  template:
    metadata:
      labels: { app.kubernetes.io/name: keychaindb }
    spec:
      enableServiceLinks: false
      automountServiceAccountToken: false
      # The server leaves the chain at SIGTERM, within 2 s, and then ends what clients have asked.
      terminationGracePeriodSeconds: 60
      securityContext:
        runAsNonRoot: true
        runAsUser: 1000
        runAsGroup: 1000
        fsGroup: 1000
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: { type: RuntimeDefault }
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: DoNotSchedule
          labelSelector:
            matchLabels: { app.kubernetes.io/name: keychaindb }
      containers:
        - name: server
          image: keychaindb:0.4.0
          args:
            - server
            - --id=$(NAME)
            - --listen=0.0.0.0:7400
            - --peer-listen=0.0.0.0:7100
            - --data-dir=/var/lib/keychaindb
            - --initial-cluster=keychaindb-0=keychaindb-0.keychaindb-servers:7100,keychaindb-1=keychaindb-1.keychaindb-servers:7100,keychaindb-2=keychaindb-2.keychaindb-servers:7100
            - --cert-file=/certs/$(NAME).crt
            - --key-file=/certs/$(NAME).key
            - --trusted-ca-file=/certs/ca.crt
            - --client-cert-auth
          env:
            - name: NAME
              valueFrom: { fieldRef: { fieldPath: metadata.name } }
          ports:
            - { name: clients, containerPort: 7400 }
            - { name: servers, containerPort: 7100 }
          startupProbe:
            httpGet: { path: /livez, port: clients, scheme: HTTPS }
            periodSeconds: 2
            failureThreshold: 150
          livenessProbe:
            httpGet: { path: /livez, port: clients, scheme: HTTPS }
            timeoutSeconds: 5
            failureThreshold: 6
          # An update goes on to the next server when this one is in the chain again.
          readinessProbe:
            httpGet: { path: "/readyz?node", port: clients, scheme: HTTPS }
            periodSeconds: 5
            timeoutSeconds: 3
          lifecycle:
            # Meanwhile the Service stops sending new clients here.
            preStop: { sleep: { seconds: 5 } }
          resources:
            requests: { cpu: 500m, memory: 512Mi }
            limits: { memory: 1Gi }
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: data, mountPath: /var/lib/keychaindb }
            # A pod sees only its own key. It sees a renewed certificate after `kubectl rollout restart`.
            - { name: certs, mountPath: /certs, subPathExpr: $(NAME), readOnly: true }
      volumes:
        - name: certs
          secret:
            secretName: keychaindb-certs
            defaultMode: 0440
            items:
              - { key: ca.crt, path: keychaindb-0/ca.crt }
              - { key: keychaindb-0.crt, path: keychaindb-0/keychaindb-0.crt }
              - { key: keychaindb-0.key, path: keychaindb-0/keychaindb-0.key }
              - { key: ca.crt, path: keychaindb-1/ca.crt }
              - { key: keychaindb-1.crt, path: keychaindb-1/keychaindb-1.crt }
              - { key: keychaindb-1.key, path: keychaindb-1/keychaindb-1.key }
              - { key: ca.crt, path: keychaindb-2/ca.crt }
              - { key: keychaindb-2.crt, path: keychaindb-2/keychaindb-2.crt }
              - { key: keychaindb-2.key, path: keychaindb-2/keychaindb-2.key }
  volumeClaimTemplates:
    - metadata: { name: data }
      spec:
        accessModes: [ReadWriteOnce]
        resources: { requests: { storage: 10Gi } }
