# Three nodes on one machine, without TLS. Run `docker compose up --detach` in this directory, and after the first start,
# `fencepost cluster form`. No service may run that: without the volumes, it would free all locks. docs/containers.md has more.
name: fencepost

x-node: &node
  image: fencepost
  # node-1 builds the image. No registry has it.
  pull_policy: never
  restart: unless-stopped
  stop_grace_period: 30s
  read_only: true
  cap_drop: [ALL]
  security_opt: [no-new-privileges:true]

x-settings: &settings
  FENCEPOST_ISSUER: local
  FENCEPOST_DATA_DIR: /data/node
  FENCEPOST_LISTEN: 0.0.0.0:7100
  FENCEPOST_PEER_LISTEN: 0.0.0.0:7200
  FENCEPOST_HTTP_LISTEN: 0.0.0.0:7300
  FENCEPOST_PEERS: 1=node-1:7200,2=node-2:7200,3=node-3:7200
  FENCEPOST_AUTO_REPLACE: "true"
  FENCEPOST_INSECURE: "true"

# Clients connect to the address that the leader advertises, so each node advertises its port on the host. Clients in
# containers cannot reach this address, and send their calls to a node that forwards them.
services:
  node-1:
    <<: *node
    build:
      context: ..
      dockerfile: deploy/Dockerfile
    environment:
      <<: *settings
      FENCEPOST_ADVERTISE: 127.0.0.1:7100
      FENCEPOST_PEER_ADVERTISE: node-1:7200
    ports: ["127.0.0.1:7100:7100"]
    volumes: ["node-1:/data"]
  node-2:
    <<: *node
    environment:
      <<: *settings
      FENCEPOST_ADVERTISE: 127.0.0.1:7101
      FENCEPOST_PEER_ADVERTISE: node-2:7200
    ports: ["127.0.0.1:7101:7100"]
    volumes: ["node-2:/data"]
  node-3:
    <<: *node
    environment:
      <<: *settings
      FENCEPOST_ADVERTISE: 127.0.0.1:7102
      FENCEPOST_PEER_ADVERTISE: node-3:7200
    ports: ["127.0.0.1:7102:7100"]
    volumes: ["node-3:/data"]

  # These two start only with `--profile monitoring`. They have no login.
  prometheus:
    profiles: [monitoring]
    image: prom/prometheus:v3.5.0
    restart: unless-stopped
    command: [--config.file=/monitoring/prometheus.yaml, --storage.tsdb.path=/prometheus]
    ports: ["127.0.0.1:9090:9090"]
    volumes: ["./monitoring:/monitoring:ro", "prometheus:/prometheus"]
  grafana:
    profiles: [monitoring]
    image: grafana/grafana:12.1.0
    restart: unless-stopped
    environment:
      GF_AUTH_ANONYMOUS_ENABLED: "true"
      GF_AUTH_DISABLE_LOGIN_FORM: "true"
      GF_SECURITY_DISABLE_INITIAL_ADMIN_CREATION: "true"
      GF_DASHBOARDS_DEFAULT_HOME_DASHBOARD_PATH: /monitoring/dashboard.json
      GF_ANALYTICS_REPORTING_ENABLED: "false"
      GF_ANALYTICS_CHECK_FOR_UPDATES: "false"
      GF_ANALYTICS_CHECK_FOR_PLUGIN_UPDATES: "false"
      GF_PLUGINS_PREINSTALL_DISABLED: "true"
    ports: ["127.0.0.1:3000:3000"]
    volumes:
      - ./monitoring:/monitoring:ro
      - ./monitoring/datasource.yaml:/etc/grafana/provisioning/datasources/prometheus.yaml:ro
      - ./monitoring/dashboard-provider.yaml:/etc/grafana/provisioning/dashboards/fencepost.yaml:ro

volumes:
  prometheus:
  node-1:
  node-2:
  node-3:
