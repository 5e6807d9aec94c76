# Lets Prometheus find the node exporters through the HTTPS API. Create the two files on a member:
#
#   collective token create prometheus >collective.token
#   collective token hosts --pem >collective.pem
#
# The token expires after 90 days unless it is created with --expires.
# Add an entry to http_sd_configs for each member. Prometheus merges identical targets.
scrape_configs:
  - job_name: nodes
    http_sd_configs:
      - url: https://mgt1:7464/v1/prometheus/targets?port=9100
        authorization:
          type: Bearer
          credentials_file: collective.token
        tls_config:
          ca_file: collective.pem
