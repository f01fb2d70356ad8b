# A configuration of Prometheus for the cluster in libspilo/manual/install.md.
global:
  scrape_interval: 15s
  evaluation_interval: 15s
rule_files: [alerts.yml]
scrape_configs:
  # Give each cluster and each site a job of its own.
  - job_name: spilo-demo
    static_configs:
      - targets: ['10.0.0.1:8008', '10.0.0.2:8008', '10.0.0.3:8008']
  # The routers, if you have any. Their `status_listen` must have an address that Prometheus reaches.
  - job_name: router-spilo-demo
    static_configs:
      - targets: ['10.0.1.1:8009', '10.0.1.2:8009']
