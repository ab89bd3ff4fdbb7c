# Three nodes on one machine, without TLS: `docker compose up --wait` in this directory. docs/containers.md has more.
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

volumes:
  node-1:
  node-2:
  node-3:
