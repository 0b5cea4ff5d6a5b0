# shellcheck shell=bash
# Shared functions and settings of the chaos scripts.
#
# CHAOS_IN          containers (Docker) or processes (network namespaces)
# CHAOS_DIR         the folder for disks, logs, control files and the history; default /tmp/apus-chaos
# CHAOS_NAME        the name prefix of namespaces and containers; default apus-chaos
# CHAOS_NODES       the number of nodes; default 3
# CHAOS_PARTITIONS  the number of partitions; default 256
# APUS_BIN          the folder of the programs, for CHAOS_IN=processes; default .build-dist/release

CHAOS_IN=${CHAOS_IN:-processes}
CHAOS_DIR=${CHAOS_DIR:-/tmp/apus-chaos}
CHAOS_NAME=${CHAOS_NAME:-apus-chaos}
CHAOS_NODES=${CHAOS_NODES:-3}
chaos_folder=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)
deploy_folder=$(dirname "$chaos_folder")
APUS_BIN=${APUS_BIN:-$(dirname "$deploy_folder")/.build-dist/release}

# The nodes require a token, as in production.
APUS_OPERATOR_TOKEN=${APUS_OPERATOR_TOKEN:-the-operator-of-the-trial}
APUS_ACCESS_TOKEN=$APUS_OPERATOR_TOKEN
export APUS_OPERATOR_TOKEN APUS_ACCESS_TOKEN

say() { echo "chaos: $*" >&2; }
stop() { say "$*"; exit 1; }
usage() { echo "usage: $*" >&2; exit 64; }

case $CHAOS_IN in
processes | containers)
    # shellcheck disable=SC1090,SC1091 # one of the two files beside this one
    source "$chaos_folder/lib/$CHAOS_IN.sh"
    ;;
*) usage "CHAOS_IN must be containers or processes" ;;
esac

node_names() {
    local number
    for ((number = 1; number <= CHAOS_NODES; number++)); do echo "node$number"; done
}

# The node that bootstraps the cluster. The scripts send their commands to it.
founder=node1

# Appends an event to the history: FAULT ACT NODE [DETAIL]
note() {
    printf '{"at":%s,"fault":"%s","act":"%s","node":"%s"%s}\n' \
        "$(date +%s%3N)" "$1" "$2" "$3" "${4:+,\"detail\":\"$4\"}" >> "$CHAOS_DIR/history.jsonl"
    say "$2 $1 $3 ${4:+($4)}"
}

# Calls a fault script's `inject NODE` or `heal NODE`, and records the event in the history.
# `applies NODE` succeeds if the node meets the fault's precondition, for which an injection waits.
run_fault() {
    local fault act=${1:-} node=${2:-}
    fault=$(basename "$0")
    [[ $'\n'$(node_names)$'\n' == *$'\n'$node$'\n'* ]] \
        || usage "$fault inject|heal NODE, a NODE being $(node_names | tr '\n' ' ')"
    case $act in
    applies) ! declare -F applies > /dev/null || applies "$node" ;;
    inject)
        if declare -F applies > /dev/null; then
            until_within 120 applies "$node" || stop "$node does not meet the precondition of $fault"
        fi
        note "$fault" inject "$node" "$(declare -F describe > /dev/null && describe)"
        inject "$node"
        # The node keeps serving while the Docker command runs, so also record when the command ended.
        if [[ $CHAOS_IN == containers && $fault =~ ^(kill|pause|restart|lost-volume|damaged-data)$ ]]; then
            note "$fault" struck "$node"
        fi
        ;;
    heal)
        heal "$node"
        note "$fault" heal "$node"
        ;;
    *) usage "$fault inject|heal NODE" ;;
    esac
}

# Repeats a command until it succeeds: SECONDS COMMAND...
until_within() {
    local deadline=$((SECONDS + $1))
    shift
    until "$@"; do
        ((SECONDS < deadline)) || return 1
        sleep 0.2
    done
}

# MARK: libchaos.so, see faults.c

control_lines=(fsync-delay-ms kill-at-fsync clock-offset-s stall-log)

control_make() { # FILE
    printf '%-20s+0000000000\n' "${control_lines[@]}" > "$1"
}

control_row() { # NAME
    local row
    for row in "${!control_lines[@]}"; do
        [[ ${control_lines[row]} == "$1" ]] && echo "$row" && return
    done
    return 1
}

control_set() { # NODE NAME NUMBER
    printf '%+011d' "$3" \
        | dd of="$(node_control "$1")" conv=notrunc bs=1 seek=$(($(control_row "$2") * 32 + 20)) status=none
}

control_get() { # NODE NAME
    local text
    text=$(dd if="$(node_control "$1")" bs=1 skip=$(($(control_row "$2") * 32 + 20)) count=11 status=none)
    echo $((10#${text#[+-]}))
}

# MARK: Preconditions

# A node that was restarted, replaced or marked as slow receives its partitions only after a while.

# Succeeds if the node serves at least half of its share of the partitions.
serves_share() { # NODE
    local status served
    status=$(in_client apus status --json --node "$(node_url "$1")" 2> /dev/null) || return 1
    served=$(json_number partitionsServed <<< "$status")
    ((served * 2 * CHAOS_NODES >= $(json_number partitions <<< "$status")))
}

# Lists the node's state stores, except those that are so new that they have no page yet.
list_stores() { find "$(node_disk "$1")/data/parts" -name state.db -size +4095c | sort; } # NODE
has_stores() { (($(list_stores "$1" | wc -l) >= $2)); } # NODE COUNT

# MARK: Traps in actor code

# The timeout ends the attempt on a node whose shard has blocked.
trap_actor() { # NODE
    in_client timeout 30 apus-probe trap --node "$(node_url "$1")" > "$CHAOS_DIR/$1/trapped"
}

release_trapped_actor() { # NODE
    local actor
    [[ -s $CHAOS_DIR/$1/trapped ]] || return 0
    read -ra actor < "$CHAOS_DIR/$1/trapped"
    in_client apus actors release "${actor[@]}" --node "$(node_url "$1")" > /dev/null
    : > "$CHAOS_DIR/$1/trapped"
}

# Prints the client's backup folder. It is outside CHAOS_DIR, because the client can be a container.
backups() { echo "/tmp/$CHAOS_NAME-backups"; }

# MARK: Network faults

# Drops the packets that a node receives from other nodes: NODE [MATCH...]
drop_incoming() {
    local node=$1 other
    shift
    for other in $(node_names); do
        [[ $other == "$node" ]] || node_iptables "$node" -A INPUT -s "$(node_address "$other")" "$@" -j DROP
    done
}

drop_outgoing() {
    local node=$1 other
    shift
    for other in $(node_names); do
        [[ $other == "$node" ]] || node_iptables "$node" -A OUTPUT -d "$(node_address "$other")" "$@" -j DROP
    done
}

# Flushing is safe, because only these scripts add rules to a node's namespace.
network_heal() { # NODE
    node_iptables "$1" -F INPUT 2> /dev/null || true
    node_iptables "$1" -F OUTPUT 2> /dev/null || true
}

# MARK: The client certificate

# Creates or replaces the certificate. Nodes check for a new certificate every five seconds.
certificate_make() {
    local folder=$CHAOS_DIR/tls
    mkdir -p "$folder"
    openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -days 30 -subj /CN=apus.test \
        -keyout "$folder/new.key" -out "$folder/new.pem" 2> /dev/null
    # Containers run as another user.
    chmod 0644 "$folder/new.key"
    mv "$folder/new.key" "$folder/node.key"
    mv "$folder/new.pem" "$folder/node.pem"
}

# MARK: The cluster

json_number() { # NAME < JSON
    sed -nE "0,/\"$1\":/s/.*\"$1\":([0-9]+).*/\1/p"
}

node_serves() { in_client apus status --node "$(node_url "$1")" > /dev/null 2>&1; } # NODE

# Succeeds if every node serves requests, every partition has an owner and all its replicas, and the voters
# would keep their majority through the next fault.
is_whole() {
    local node description name
    for node in $(node_names); do node_serves "$node" || return 1; done
    # Query every node, because a node that was isolated may still have the map from before the fault.
    for node in $(node_names); do
        description=$(in_client apus cluster show --json --node "$(node_url "$node")" 2> /dev/null) || return 1
        [[ $description != *replicasDamaged* ]] || return 1
        ((CHAOS_NODES < 3)) || [[ $description == *'"survivesNodeLoss":true'* ]] || return 1
        for name in partitionsAtRisk partitionsWithoutOwner partitionsOffline; do
            [[ $(json_number "$name" <<< "$description") == 0 ]] || return 1
        done
    done
}

# Summarizes the cluster's problems.
describe_cluster() {
    local node missing=
    for node in $(node_names); do node_serves "$node" || missing+="$node does not serve; "; done
    in_client apus cluster show --json --node "$(node_url "$founder")" 2> /dev/null \
        | grep -oE '"partitions(AtRisk|WithoutOwner|Offline)":[1-9][0-9]*|"survivesNodeLoss":false' \
        | tr -d '"' | tr '\n' ' ' | sed "s/^/$missing/" || echo "$missing"
}

wait_whole() { until_within "$1" is_whole; } # SECONDS

# Removes the nodes that are down. A node that lost its disk remains a member until it is removed.
forget_lost_nodes() {
    local url number
    url=$(node_url "$founder")
    for number in $(in_client apus cluster nodes --node "$url" | awk '$2 == "down" {print $1}'); do
        in_client apus cluster leave "$number" --node "$url" >> "$CHAOS_DIR/init.log" 2>&1 || return 1
    done
}

form_cluster() {
    local urls=() node
    for node in $(node_names); do urls+=("$(node_url "$node")"); done
    in_client cluster-init --partitions "${CHAOS_PARTITIONS:-256}" "${urls[@]}" >> "$CHAOS_DIR/init.log" 2>&1
}
