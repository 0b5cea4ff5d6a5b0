# shellcheck shell=bash disable=SC2154 # trial.sh sets the other variables
# Runs nodes as containers, from deploy/docker-compose.yml and deploy/docker-compose.chaos.yml. Each node has
# a small disk image and preloads libchaos.so. Root is needed to mount the images and to run iptables in the
# containers' networks, because Docker cannot drop packets selectively.

node_folder() { echo "$CHAOS_DIR/$1"; }
node_control() { echo "$CHAOS_DIR/$1/control"; }
node_disk() { echo "$CHAOS_DIR/$1/disk"; }
node_url() { echo "http://$1:7420"; }
outside_url() { echo "http://mock-services:7500"; }

compose() {
    local program=(docker-compose)
    docker compose version > /dev/null 2>&1 && program=(docker compose)
    printf 'APUS_OPERATOR_TOKEN=%s\nAPUS_ACCESS_TOKEN=%s\n' "$APUS_OPERATOR_TOKEN" "$APUS_ACCESS_TOKEN" \
        > "$CHAOS_DIR/operator.env"
    APUS_TOKENS=$CHAOS_DIR CHAOS_DIR=$CHAOS_DIR APUS_NAME=$CHAOS_NAME APUS_PORTS=2342 APUS_OUTSIDE_PORT=23500 \
        "${program[@]}" -p "$CHAOS_NAME" \
        -f "$deploy_folder/docker-compose.yml" -f "$deploy_folder/docker-compose.chaos.yml" "$@"
}

node_inspect() { docker inspect -f "$2" "$CHAOS_NAME-$1"; } # NODE FORMAT
node_address() { node_inspect "$1" '{{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}'; }
node_iptables() { nsenter -t "$(node_inspect "$1" '{{.State.Pid}}')" -n iptables "${@:2}"; }
node_is_running() { [[ $(node_inspect "$1" '{{.State.Running}}') == true ]]; }

in_client() { docker exec -i "$CHAOS_NAME-client" "$@"; }
# Killing `docker exec` does not end its process in the container, so restart the container.
clients_end() { docker restart -t 0 "$CHAOS_NAME-client" > /dev/null; } # PID...

node_start() { docker start "$CHAOS_NAME-$1" > /dev/null; }
# Docker restarts a container that exits, but not a container that it has killed or stopped.
node_kill() { docker kill "$CHAOS_NAME-$1" > /dev/null 2>&1 || true; }
node_stop() { docker stop -t 45 "$CHAOS_NAME-$1" > /dev/null; }
node_pause() { docker pause "$CHAOS_NAME-$1" > /dev/null; }
node_resume() { docker unpause "$CHAOS_NAME-$1" > /dev/null 2>&1 || true; }
node_wipe() { find "$(node_disk "$1")/data" -mindepth 1 -delete; }

# MARK: Setup and teardown

make_disk() { # NODE
    local folder
    folder=$(node_folder "$1")
    mkdir -p "$folder/disk"
    truncate -s "${CHAOS_DISK:-2G}" "$folder/disk.image"
    mkfs.ext4 -q -F -m 0 "$folder/disk.image"
    mount -o loop "$folder/disk.image" "$folder/disk"
    install -d -o 7420 -g 7420 -m 0750 "$folder/disk/data"
    control_make "$folder/control"
    chown 7420 "$folder/control"
}

cluster_up() {
    local node hosts=()
    [[ $(id -u) == 0 ]] || stop "disks and iptables need root"
    [[ $CHAOS_NODES == 3 ]] || stop "docker-compose.yml has three nodes"
    docker image inspect apus:chaos > /dev/null 2>&1 || stop "image apus:chaos not found; run make image-chaos"
    for node in $(node_names); do make_disk "$node"; done
    certificate_make
    compose up -d node1 node2 node3 mock-services
    # Docker forwards lookups of a stopped container to the external DNS, and that delay would look like an
    # outage. Fixed addresses are safe because only one node is down at a time, so it regains its address.
    for node in $(node_names); do hosts+=(--add-host "$node:$(node_address "$node")"); done
    docker run -d --name "$CHAOS_NAME-client" --network "${CHAOS_NAME}_default" --no-healthcheck \
        --env-file "$CHAOS_DIR/operator.env" "${hosts[@]}" apus:chaos sleep infinity > /dev/null
}

cluster_down() {
    local node
    docker rm -f "$CHAOS_NAME-client" > /dev/null 2>&1 || true
    compose down -v -t 5
    for node in $(node_names); do
        mountpoint -q "$(node_disk "$node")" && until_within 10 umount "$(node_disk "$node")"
    done
}
