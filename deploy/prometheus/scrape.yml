# Excerpt of prometheus.yml: one job for the nodes of a site. The built-in CA certificate is ca/ca.pem in each node's
# data directory; copy it (never the key) to the Prometheus server.
scrape_configs:
  - job_name: tandem
    scrape_interval: 5s
    scheme: https
    tls_config:
      ca_file: /etc/prometheus/tandem-ca.pem
    static_configs:
      - targets: ["10.255.0.1:8443", "10.255.0.2:8443", "10.255.0.3:8443"]
        labels:
          site: south

rule_files:
  - tandem.rules.yml
