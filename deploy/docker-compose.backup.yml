# Over either layout: a backup each hour into a folder of this machine, of which 48 are kept. `make cluster-backup`.

services:
  backup:
    container_name: ${APUS_NAME:-apus}-backup
    image: ${APUS_IMAGE:-apus:local}
    command: [apus, backup, create, --to, /backups, --every, 1h, --keep, "48", --rate, "20"]
    # The files belong to whoever owns the folder.
    user: ${APUS_BACKUP_USER}
    env_file: ["${APUS_TOKENS:-../.cluster}/operator.env"]
    environment:
      APUS_NODE: http://node1:7420
    volumes: ["${APUS_BACKUPS}:/backups"]
    restart: unless-stopped
    # Process 1 gets no SIGTERM unless it has a handler.
    init: true
    healthcheck: {disable: true}
