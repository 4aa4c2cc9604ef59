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
tls:
  existingSecret: keychaindb-certs
  perPod: true
