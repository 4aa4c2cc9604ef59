# Three servers with TLS on this machine. Each `up` renews the certificates.
#   docker compose -f packaging/docker/compose.yaml up -d --build
#   docker compose -f packaging/docker/compose.yaml cp s1:/certs .
#   keychaindb status --endpoints 127.0.0.1:7401 --cacert certs/ca.crt --cert certs/admin.crt --key certs/admin.key
# The servers share one volume with all keys, also that of the CA. For separate machines see docs/deploy.md.
x-container: &container
  image: keychaindb:0.8.0
  pull_policy: never
  init: true
  read_only: true
  tmpfs: [/tmp]
  cap_drop: [ALL]
  security_opt: [no-new-privileges:true]

x-server: &server
  <<: *container
  depends_on:
    certs: { condition: service_completed_successfully }
  environment:
    KEYCHAINDB_LISTEN: 0.0.0.0:7400
    KEYCHAINDB_PEER_LISTEN: 0.0.0.0:7100
    KEYCHAINDB_DATA_DIR: /var/lib/keychaindb
    KEYCHAINDB_CLUSTER: s1=s1:7100,s2=s2:7100,s3=s3:7100
    KEYCHAINDB_TRUSTED_CA_FILE: /certs/ca.crt
    KEYCHAINDB_CLIENT_CERT_AUTH: "true"
    # For the health check.
    NODE_EXTRA_CA_CERTS: /certs/ca.crt
  restart: unless-stopped
  stop_grace_period: 20s
  healthcheck:
    test:
      [
        CMD,
        node,
        -e,
        "fetch('https://127.0.0.1:7400/readyz?node').then((r) => process.exit(r.ok ? 0 : 1))",
      ]
    interval: 10s
    timeout: 5s
    # Failures count only after the first success, or after this time: a new volume may take long to fill.
    start_period: 24h

services:
  certs:
    <<: *container
    build:
      context: ../..
      dockerfile: packaging/docker/Dockerfile
    command:
      [
        certs,
        --dir=/var/lib/keychaindb,
        server/s1=s1,
        server/s2=s2,
        server/s3=s3,
        operator/admin,
        client/app,
      ]
    # At this path a new volume belongs to the image's user.
    volumes: ["certs:/var/lib/keychaindb"]
  s1:
    <<: *server
    command: [server, --id=s1, --cert-file=/certs/s1.crt, --key-file=/certs/s1.key]
    ports: ["127.0.0.1:7401:7400"]
    volumes: ["s1:/var/lib/keychaindb", "certs:/certs:ro"]
  s2:
    <<: *server
    command: [server, --id=s2, --cert-file=/certs/s2.crt, --key-file=/certs/s2.key]
    ports: ["127.0.0.1:7402:7400"]
    volumes: ["s2:/var/lib/keychaindb", "certs:/certs:ro"]
  s3:
    <<: *server
    command: [server, --id=s3, --cert-file=/certs/s3.crt, --key-file=/certs/s3.key]
    ports: ["127.0.0.1:7403:7400"]
    volumes: ["s3:/var/lib/keychaindb", "certs:/certs:ro"]

volumes:
  certs:
  s1:
  s2:
  s3:
