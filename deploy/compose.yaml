# Three nodes on one machine, on the ports 6379, 6479 and 6579 of 127.0.0.1, with consoles on 6382,
# 6482 and 6582. Keep both secrets for later starts, for example in deploy/.env with mode 0600.
#
#   export KAHUNA_PASSWORD=$(openssl rand -hex 16) CLUSTER_SECRET=$(openssl rand -hex 32)
#   docker compose -f deploy/compose.yaml up --build --wait
name: kahuna

x-environment: &environment
  KAHUNA_PEER_LISTEN: 0.0.0.0:6381
  KAHUNA_JOIN: n1:6381,n2:6381,n3:6381
  KAHUNA_BOOTSTRAP_EXPECT: "3"
  KAHUNA_CUT_OFF_CLOSES_CLIENTS: "true"
  KAHUNA_SENTINEL_LISTEN: # Export it as :26379 for Sentinel clients in this project's network.
  KAHUNA_REQUIREPASS_FILE: /run/secrets/password
  KAHUNA_CLUSTER_SECRET_FILE: /run/secrets/cluster-secret

x-node: &node
  build: ..
  restart: unless-stopped
  mem_limit: 1g
  stop_grace_period: 30s
  secrets: [password, cluster-secret]
  healthcheck:
    test: [CMD, /kahuna, ping, --ready]
    interval: 5s
    timeout: 3s
    start_period: 60s

services:
  n1:
    <<: *node
    environment:
      <<: *environment
      KAHUNA_NODE_NAME: n1
      KAHUNA_ADVERTISE_HOST: n1
    ports: ["127.0.0.1:6379:6379", "127.0.0.1:6382:6382"]
    volumes: ["n1:/data"]
  n2:
    <<: *node
    environment:
      <<: *environment
      KAHUNA_NODE_NAME: n2
      KAHUNA_ADVERTISE_HOST: n2
    ports: ["127.0.0.1:6479:6379", "127.0.0.1:6482:6382"]
    volumes: ["n2:/data"]
  n3:
    <<: *node
    environment:
      <<: *environment
      KAHUNA_NODE_NAME: n3
      KAHUNA_ADVERTISE_HOST: n3
    ports: ["127.0.0.1:6579:6379", "127.0.0.1:6582:6382"]
    volumes: ["n3:/data"]

secrets:
  password:
    environment: KAHUNA_PASSWORD
  cluster-secret:
    environment: CLUSTER_SECRET

volumes:
  n1:
  n2:
  n3:
