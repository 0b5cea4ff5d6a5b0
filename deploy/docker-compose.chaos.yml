# Extends docker-compose.yml for deploy/chaos. Each node has a small disk that can fill up, and preloads the
# library that injects disk and clock faults. The chaos scripts create the folders in CHAOS_DIR, and publish
# ports 23421 to 23423 so that an ordinary cluster can run at the same time.

x-chaos: &chaos
  image: apus:chaos

x-environment: &environment
  LD_PRELOAD: /usr/local/lib/libchaos.so
  CHAOS_CONTROL: /chaos/control
  APUS_EXAMPLE_POISON: "1"
  APUS_LISTEN_TLS: 0.0.0.0:7443
  APUS_TLS_CERTIFICATE: /chaos/tls/node.pem
  APUS_TLS_KEY: /chaos/tls/node.key

services:
  node1:
    <<: *chaos
    environment: *environment
    volumes: ["${CHAOS_DIR}/node1/control:/chaos/control", "${CHAOS_DIR}/tls:/chaos/tls:ro"]
  node2:
    <<: *chaos
    environment: *environment
    volumes: ["${CHAOS_DIR}/node2/control:/chaos/control", "${CHAOS_DIR}/tls:/chaos/tls:ro"]
  node3:
    <<: *chaos
    environment: *environment
    volumes: ["${CHAOS_DIR}/node3/control:/chaos/control", "${CHAOS_DIR}/tls:/chaos/tls:ro"]
  mock-services:
    <<: *chaos

volumes:
  node1:
    driver_opts: {type: none, o: bind, device: "${CHAOS_DIR}/node1/disk/data"}
  node2:
    driver_opts: {type: none, o: bind, device: "${CHAOS_DIR}/node2/disk/data"}
  node3:
    driver_opts: {type: none, o: bind, device: "${CHAOS_DIR}/node3/disk/data"}
