# The cluster of docker-compose.yml with five nodes in three zones. Use `make cluster-up LAYOUT=zones`.
#
# The three replicas of a partition are in different zones, and so are the three voters, so the cluster
# survives the loss of a zone.

x-node: &node
  image: ${APUS_IMAGE:-apus:local}
  restart: unless-stopped
  stop_grace_period: 45s
  # The operator token, for the nodes and for `apus` in their containers.
  env_file: ["${APUS_TOKENS:-../.cluster}/operator.env"]

x-environment: &environment
  APUS_MESH: 0.0.0.0:7430
  APUS_OUTSIDE_URL: http://mock-services:7500
  APUS_LOG: ${APUS_LOG:-notice}

services:
  node1:
    <<: *node
    build:
      context: ..
      dockerfile: deploy/Dockerfile
    hostname: node1
    container_name: ${APUS_NAME:-apus}-node1
    environment:
      <<: *environment
      APUS_ZONE: a
      APUS_ADVERTISE: node1:7430
      APUS_ADVERTISE_CLIENTS: node1:7420
    ports: ["127.0.0.1:${APUS_PORTS:-742}1:7420"]
    volumes: ["node1:/var/lib/apus"]

  node2:
    <<: *node
    hostname: node2
    container_name: ${APUS_NAME:-apus}-node2
    environment:
      <<: *environment
      APUS_ZONE: b
      APUS_ADVERTISE: node2:7430
      APUS_ADVERTISE_CLIENTS: node2:7420
    ports: ["127.0.0.1:${APUS_PORTS:-742}2:7420"]
    volumes: ["node2:/var/lib/apus"]

  node3:
    <<: *node
    hostname: node3
    container_name: ${APUS_NAME:-apus}-node3
    environment:
      <<: *environment
      APUS_ZONE: c
      APUS_ADVERTISE: node3:7430
      APUS_ADVERTISE_CLIENTS: node3:7420
    ports: ["127.0.0.1:${APUS_PORTS:-742}3:7420"]
    volumes: ["node3:/var/lib/apus"]

  node4:
    <<: *node
    hostname: node4
    container_name: ${APUS_NAME:-apus}-node4
    environment:
      <<: *environment
      APUS_ZONE: a
      APUS_ADVERTISE: node4:7430
      APUS_ADVERTISE_CLIENTS: node4:7420
    ports: ["127.0.0.1:${APUS_PORTS:-742}4:7420"]
    volumes: ["node4:/var/lib/apus"]

  node5:
    <<: *node
    hostname: node5
    container_name: ${APUS_NAME:-apus}-node5
    environment:
      <<: *environment
      APUS_ZONE: b
      APUS_ADVERTISE: node5:7430
      APUS_ADVERTISE_CLIENTS: node5:7420
    ports: ["127.0.0.1:${APUS_PORTS:-742}5:7420"]
    volumes: ["node5:/var/lib/apus"]

  init:
    container_name: ${APUS_NAME:-apus}-init
    image: ${APUS_IMAGE:-apus:local}
    command:
      - cluster-init
      - http://node1:7420
      - http://node2:7420
      - http://node3:7420
      - http://node4:7420
      - http://node5:7420
    depends_on: [node1, node2, node3, node4, node5]
    env_file: ["${APUS_TOKENS:-../.cluster}/operator.env"]
    restart: "no"
    healthcheck: {disable: true}

  mock-services:
    container_name: ${APUS_NAME:-apus}-mock-services
    image: ${APUS_TOOLS_IMAGE:-apus:tools}
    build:
      context: ..
      dockerfile: deploy/Dockerfile
      target: tools
    command: [mock-services, --listen, "0.0.0.0:7500"]
    restart: unless-stopped
    ports: ["127.0.0.1:${APUS_OUTSIDE_PORT:-7500}:7500"]
    healthcheck: {disable: true}

volumes:
  node1:
  node2:
  node3:
  node4:
  node5:
