# Adds hourly backups to either layout, and keeps the last 48 in a local folder. Use `make cluster-backup`.

services:
  backup:
    container_name: ${APUS_NAME:-apus}-backup
    image: ${APUS_IMAGE:-apus:local}
    command: [apus, backup, create, --to, /backups, --every, 1h, --keep, "48", --rate, "20"]
    # Run as the folder's owner, so that the owner can read and delete the backups.
    user: ${APUS_BACKUP_USER}
    env_file: ["${APUS_TOKENS:-../.cluster}/operator.env"]
    environment:
      APUS_NODE: http://node1:7420
    volumes: ["${APUS_BACKUPS}:/backups"]
    restart: unless-stopped
    # Process 1 ignores SIGTERM unless it has a handler, so an init process forwards the signal.
    init: true
    healthcheck: {disable: true}
