# Scrapes the processes of `keychaindb demo` at its usual ports. The one of compose.yaml shares the host's network, so 127.0.0.1 holds there too.
global:
  scrape_interval: 5s
  evaluation_interval: 5s
rule_files:
  - alerts.yml
scrape_configs:
  # etcd's alerts look for a job with "etcd" in its name, and ours for one that begins with "keychaindb".
  - job_name: keychaindb-etcd
    static_configs:
      - targets:
          - 127.0.0.1:7400
          - 127.0.0.1:7401
          - 127.0.0.1:7402
