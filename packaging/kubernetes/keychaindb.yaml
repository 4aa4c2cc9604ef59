# Three servers with TLS, without Helm. First make their certificates, and put them into a secret:
#
#   NAMESPACE=default
#   for i in 0 1 2; do
#     keychaindb certs server/keychaindb-$i=keychaindb-$i.keychaindb-servers,keychaindb,keychaindb.$NAMESPACE.svc
#   done
#   keychaindb certs client/app operator/admin
#   kubectl create -n $NAMESPACE secret generic keychaindb-certs --from-file=certs/ca.crt \
#     $(for i in 0 1 2; do for end in crt key; do echo --from-file=certs/keychaindb-$i.$end; done; done)
#   kubectl apply -n $NAMESPACE -f packaging/kubernetes/keychaindb.yaml
#
# Clients connect to keychaindb.default.svc:7400, with ca.crt, app.crt and app.key.
# To hand the running cluster to Helm (version 3 without the last flag):
# `helm install keychaindb packaging/helm -f packaging/kubernetes/values.yaml --take-ownership --server-side=false`
# `node dist/tools/release/chart.js` generates keychaindb.yaml from the chart and values.yaml.
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: keychaindb
  labels:
    app.kubernetes.io/part-of: keychaindb
    app.kubernetes.io/instance: "keychaindb"
spec:
  maxUnavailable: 1
  selector:
    matchLabels: { app.kubernetes.io/name: keychaindb }
---
# The list is not part of the pods, so that another number of members restarts none of them.
apiVersion: v1
kind: ConfigMap
metadata:
  name: keychaindb
  labels:
    app.kubernetes.io/part-of: keychaindb
    app.kubernetes.io/instance: "keychaindb"
data:
  KEYCHAINDB_CLUSTER: keychaindb-0=keychaindb-0.keychaindb-servers:7100,keychaindb-1=keychaindb-1.keychaindb-servers:7100,keychaindb-2=keychaindb-2.keychaindb-servers:7100
---
apiVersion: v1
kind: Service
metadata:
  name: keychaindb
  labels:
    app.kubernetes.io/name: keychaindb
    app.kubernetes.io/part-of: keychaindb
    app.kubernetes.io/instance: "keychaindb"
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
  labels:
    app.kubernetes.io/name: keychaindb
    app.kubernetes.io/component: servers
    app.kubernetes.io/part-of: keychaindb
    app.kubernetes.io/instance: "keychaindb"
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: { app.kubernetes.io/name: keychaindb }
  ports:
    - { name: servers, port: 7100, targetPort: servers }
    - { name: clients, port: 7400, targetPort: clients }
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: keychaindb
  labels:
    app.kubernetes.io/name: keychaindb
    app.kubernetes.io/part-of: keychaindb
    app.kubernetes.io/instance: "keychaindb"
spec:
  serviceName: keychaindb-servers
  replicas: 3
  # A new cluster begins when all of its members run. An update still takes one after the other.
  podManagementPolicy: Parallel
  selector:
    matchLabels: { app.kubernetes.io/name: keychaindb }
  template:
    metadata:
      labels:
        app.kubernetes.io/name: keychaindb
        app.kubernetes.io/part-of: keychaindb
        app.kubernetes.io/instance: "keychaindb"
    spec:
      enableServiceLinks: false
      automountServiceAccountToken: false
      securityContext:
        fsGroup: 1000
        fsGroupChangePolicy: OnRootMismatch
        runAsGroup: 1000
        runAsNonRoot: true
        runAsUser: 1000
        seccompProfile:
          type: RuntimeDefault
      # At SIGTERM a server lets its clients finish, and leaves the chain.
      terminationGracePeriodSeconds: 60
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: { app.kubernetes.io/name: keychaindb }
                # Otherwise this pod would also repel those of an upgrade to spread.nodes=preferred.
                matchExpressions: [{ key: keychaindb/shares-node, operator: DoesNotExist }]
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: { app.kubernetes.io/name: keychaindb }
      containers:
        - name: server
          image: "keychaindb:0.8.0"
          imagePullPolicy: IfNotPresent
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          args:
            - server
            - --id=$(NAME)
            - --zone=$(ZONE)
            - --listen=0.0.0.0:7400
            - --peer-listen=0.0.0.0:7100
            - --advertise=$(NAME).keychaindb-servers:7100
            - --data-dir=/var/lib/keychaindb
            - --cert-file=/certs/$(NAME).crt
            - --key-file=/certs/$(NAME).key
            - --trusted-ca-file=/certs/ca.crt
            - --client-cert-auth
          envFrom:
            - configMapRef: { name: keychaindb }
          env:
            - name: NAME
              valueFrom: { fieldRef: { fieldPath: metadata.name } }
            - name: ZONE
              valueFrom: { fieldRef: { fieldPath: "metadata.labels['topology.kubernetes.io/zone']" } }
            # For `kubectl exec`.
            - { name: KEYCHAINDB_ENDPOINTS, value: "localhost:7400" }
            - { name: KEYCHAINDB_CACERT, value: /certs/ca.crt }
            - { name: KEYCHAINDB_CERT, value: /certs/$(NAME).crt }
            - { name: KEYCHAINDB_KEY, value: /certs/$(NAME).key }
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
          # An update goes on to the next server when this one is in the chain again, or is a current spare.
          readinessProbe:
            httpGet: { path: "/readyz?node", port: clients, scheme: HTTPS }
            periodSeconds: 2
            timeoutSeconds: 3
            failureThreshold: 5
          lifecycle:
            # Meanwhile the Service stops sending new clients here.
            preStop: { sleep: { seconds: 5 } }
          resources:
            limits:
              memory: 1Gi
            requests:
              cpu: 500m
              memory: 512Mi
          volumeMounts:
            - { name: data, mountPath: /var/lib/keychaindb }
            - { name: keychaindb-tmp, mountPath: /tmp }
            # A mount with a subPath would never see a renewed certificate.
            - { name: certs, mountPath: /certs, readOnly: true }
      volumes:
        - { name: keychaindb-tmp, emptyDir: {} }
        - name: certs
          secret: { secretName: "keychaindb-certs", defaultMode: 0440 }
  volumeClaimTemplates:
    - metadata: { name: data }
      spec:
        accessModes: [ReadWriteOnce]
        resources: { requests: { storage: 10Gi } }
