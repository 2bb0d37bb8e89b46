scrape_configs:
  - job_name: shop
    scrape_interval: 5s
    http_sd_configs:
      - url: https://10.0.0.1:3669/api/v1/discovery/prometheus?service=shop&port=http
        tls_config: {ca_file: ca.pem}
        authorization: {type: Bearer, credentials_file: monitor.token}
        refresh_interval: 5s
    relabel_configs:
      - {source_labels: [__meta_zlayer_replica], target_label: replica}
