// The JSON requests and responses of `/cluster`. Times are in ISO 8601 format, in UTC.

/// The response to `GET /cluster`.
package struct ClusterDocument: Hashable, Sendable, Codable {
    package var member: Bool
    /// A random ID of a process that is not a member yet, which reveals two addresses of the same node.
    package var instance: String?
    /// True if the node is not a member yet, and `POST /cluster/init` would adopt a single node's data.
    package var awaitsAdoption: Bool?
    /// Whether a node that is not a member yet has a restored backup or a single node's data. Absent for
    /// members, and before release 0.10.
    package var hasData: Bool?
    /// The share of a restore that a node that is not a member yet has staged, if any.
    package var share: Share?
    /// A warning or advice for the operator. Absent if the cluster is healthy.
    package var message: String?
    package var cluster: String?
    package var node: UInt64?
    package var store: String?
    /// Whether this node holds the private key of the cluster's certificate authority, which it needs to
    /// admit new nodes.
    package var founder: Bool?
    /// `true` if the node cannot reach a majority of the voters. In that case, the other fields may be stale,
    /// and `nodesUp` and the counts of unhealthy partitions are omitted.
    package var isOutdated: Bool?
    package var leader: UInt64?
    package var mapVersion: UInt64?
    package var replicationFactor: Int?
    package var inSyncMin: Int?
    package var voterTarget: Int?
    package var nodes: Int?
    package var nodesUp: Int?
    /// The running nodes that are marked as slow, or all slow nodes if they are the majority.
    package var slowNodes: [UInt64]?
    /// The pairs of running nodes that cannot reach each other, if any.
    package var brokenLinks: [[UInt64]]?
    /// The number of partitions whose next replica fits on no node's disk, if any.
    package var partitionsLackingSpace: Int?
    /// The nodes whose replicas would not fit on the other nodes' disks, if any.
    package var irreplaceableNodes: [UInt64]?
    /// `true` until a cluster that was bootstrapped for several nodes has all its replicas.
    package var bootstrapping: Bool?
    /// Whether the cluster would continue to accept all writes after the loss of any one node.
    package var survivesNodeLoss: Bool?
    package var voters: [UInt64]?
    package var partitions: Int?
    /// The number of partitions with fewer in-sync replicas than the replication factor.
    package var partitionsAtRisk: Int?
    package var partitionsWithoutOwner: Int?
    /// The number of partitions without an available in-sync replica.
    package var partitionsOffline: Int?
    /// The number of partitions that reject new data because a replica is low on disk space, if any.
    package var partitionsLowOnDisk: Int?
    /// The partitions whose replicas have different contents, if any.
    package var differingPartitions: [UInt32]?
    /// The number of damaged replicas on the running nodes, if any.
    package var replicasDamaged: Int?
    /// The number of damaged replicas that the running nodes have replaced since they started, if any.
    package var replicasRepaired: Int?
    /// The number of copies on the running nodes that may contain data that the cluster lacks, if any.
    package var replicasSetAside: Int?
    /// The cluster's active format version, which determines the formats that nodes store and send.
    package var formatVersion: Int?
    package var releases: [NodeRelease]?
    /// The description of the hold, if any partition of this node is on hold after a restore.
    package var hold: String?

    /// One node's part of a restore plan.
    package struct Share: Hashable, Sendable, Codable {
        package var plan: String
        package var number: Int

        package init(plan: String, number: Int) {
            self.plan = plan
            self.number = number
        }
    }

    /// The release and format versions of one node.
    package struct NodeRelease: Hashable, Sendable, Codable {
        package var node: UInt64
        /// The node's release, or `nil` if the node is down or unreachable.
        package var release: String?
        /// The newest format version that the node supports, or `nil` if the node has not reported it.
        package var supportedFormatVersion: Int?
        /// The node's `--keep-format-version` setting, if it prevents the cluster's format version from being
        /// raised automatically.
        package var keptFormatVersion: Int?

        package init(node: UInt64) { self.node = node }
    }

    package init(member: Bool, message: String? = nil) {
        self.member = member
        self.message = message
    }
}

/// The response to `GET /cluster/nodes`.
package struct NodesDocument: Hashable, Sendable, Codable {
    package struct Node: WireDocument {
        package var node: UInt64 = 0
        /// The node's state: `joining`, `up` or `down`. It is `unknown` if the responding node's partition
        /// map may be stale.
        package var state: String = ""
        package var draining: Bool = false
        /// `true` if the node is running and marked as slow, and otherwise absent.
        package var slow: Bool?
        package var since: String = ""
        package var zone: String = ""
        package var weight: Int = 0
        package var meshAddress: String = ""
        package var clientAddress: String = ""
        package var store: String = ""
        package var incarnation: UInt32 = 0
        /// The node's Raft role: `voter`, `learner`, or `nil` if it has neither role.
        package var consensus: String?
        /// The number of partitions that the node owns. `inSync` counts the node's in-sync replicas, and
        /// `learns` counts its replicas that are still catching up.
        package var owns: Int = 0
        package var inSync: Int = 0
        package var learns: Int = 0
        /// The responding node's view of this node: `alive`, `suspect`, `unreachable`, `left` or `self`.
        /// Absent if unknown. This is only a hint; `state` is authoritative.
        package var gossip: String?
        package var gossipSince: String?
        /// The node's self-reported health score, from 0 (healthy) to 8. Absent if unknown.
        package var health: UInt8?
        package init() {}
    }

    package var nodes: [Node]

    package init(nodes: [Node]) { self.nodes = nodes }
}

/// The response to `GET /cluster/partitions`.
package struct PartitionsDocument: Hashable, Sendable, Codable {
    package struct Partition: WireDocument {
        package var partition: UInt32 = 0
        /// The most severe applicable state: `ok`, `atRisk`, `unowned` or `offline`. It is `unknown` if the
        /// responding node's partition map may be stale.
        package var state: String = ""
        package var epoch: UInt64 = 0
        package var owner: UInt64?
        package var inSync: [UInt64] = []
        /// The slow nodes that have left the in-sync set or are about to leave it, if any.
        package var bypassed: [UInt64]?
        package var learners: [UInt64] = []
        /// The nodes that should have replicas, with the preferred owner first.
        package var targets: [UInt64] = []
        /// The number of times that an operator has accepted data loss.
        package var dataLossGeneration: UInt32 = 0
        package init() {}
    }

    package var partitions: [Partition]

    package init(partitions: [Partition]) { self.partitions = partitions }
}

/// The response to `GET /cluster/tokens`.
package struct TokensDocument: Hashable, Sendable, Codable {
    package struct Token: Hashable, Sendable, Codable {
        /// Identifies the token without revealing it.
        package var id: String
        /// The secret, which is returned only when the token is created.
        package var token: String?
        package var expiresAt: String
        /// The number of nodes that the token can admit. `used` counts those it has admitted.
        package var uses: Int
        package var used: Int

        package init(id: String, token: String?, expiresAt: String, uses: Int, used: Int) {
            self.id = id
            self.token = token
            self.expiresAt = expiresAt
            self.uses = uses
            self.used = used
        }
    }

    package var tokens: [Token]

    package init(tokens: [Token]) { self.tokens = tokens }
}

/// The request bodies of the `POST` routes under `/cluster`.
package enum ClusterRequest {
    /// The body of `POST /cluster/init`. The response is a `ClusterDocument`.
    package struct Initialize: WireDocument {
        /// The number of nodes that must join before the cluster serves requests (default: 1).
        package var nodes: Int?
        package var partitions: Int?
        package var replicationFactor: Int?
        package var inSyncMin: Int?
        package var voters: Int?
        package init() {}
    }

    /// The body of `POST /cluster/settings`. Omitted settings are left unchanged.
    package struct Settings: Hashable, Sendable, Codable {
        package var replicationFactor: Int?
        package var inSyncMin: Int?
        package var voters: Int?

        package init(replicationFactor: Int?, inSyncMin: Int?, voters: Int?) {
            (self.replicationFactor, self.inSyncMin, self.voters) = (replicationFactor, inSyncMin, voters)
        }
    }

    /// The body of `POST /cluster/join`. The response is a `ClusterDocument`.
    package struct Join: Hashable, Sendable, Codable {
        /// The address at which an existing cluster member serves clients.
        package var seed: String
        package var token: String

        package init(seed: String, token: String) {
            self.seed = seed
            self.token = token
        }
    }

    /// The body of `POST /cluster/tokens`. The response is a `TokensDocument.Token`.
    package struct CreateToken: WireDocument {
        package var validSeconds: Int?
        package var uses: Int?
        package init() {}
    }

    /// The request and response of `POST /cluster/admit`, as base64 data.
    package struct Admission: Hashable, Sendable, Codable {
        package var data: String

        package init(data: String) { self.data = data }
    }

    /// The body of `POST /cluster/down`, which declares a node down.
    package struct Down: Hashable, Sendable, Codable {
        package var node: UInt64
        /// Whether to declare the node down even if it is the only Raft voter. Without a voter, the partition
        /// map cannot change.
        package var onlyVoter: Bool?

        package init(node: UInt64, onlyVoter: Bool? = nil) {
            self.node = node
            self.onlyVoter = onlyVoter
        }
    }

    /// The body of `POST /cluster/drain`, which moves all partitions off a node.
    package struct Drain: Hashable, Sendable, Codable {
        package var node: UInt64
        /// Whether to cancel the drain.
        package var undo: Bool?

        package init(node: UInt64, undo: Bool? = nil) {
            self.node = node
            self.undo = undo
        }
    }

    /// The body of `POST /cluster/leave`, which removes a node from the cluster.
    package struct Leave: Hashable, Sendable, Codable {
        package var node: UInt64

        package init(node: UInt64) { self.node = node }
    }

    /// The body of `POST /cluster/promote`, which makes a node's replica the owner of a partition.
    package struct Promote: Hashable, Sendable, Codable {
        package var partition: UInt32
        package var node: UInt64
        package var acceptDataLoss: Bool?

        package init(partition: UInt32, node: UInt64, acceptDataLoss: Bool? = nil) {
            self.partition = partition
            self.node = node
            self.acceptDataLoss = acceptDataLoss
        }
    }

    /// The body of `POST /cluster/move`, which assigns a partition's replicas to the given nodes.
    package struct Move: Hashable, Sendable, Codable {
        package var partition: UInt32
        /// The target nodes, with the preferred owner first.
        package var nodes: [UInt64]

        package init(partition: UInt32, nodes: [UInt64]) {
            self.partition = partition
            self.nodes = nodes
        }
    }
}

/// The confirmation of a command such as `down`, `promote`, `move` or a token revocation.
package struct DoneDocument: Hashable, Sendable, Codable {
    package var message: String

    package init(message: String) { self.message = message }
}

extension ClusterDocument {
    /// Returns a warning if the cluster does not have the number of partitions that the operator requested.
    package func warning(aboutRequestedPartitions requested: Int?) -> String? {
        guard let requested, let partitions, requested != partitions else { return nil }
        return """
            the requested partition count (--partitions \(requested)) was ignored, because the existing data \
            has \(partitions) partitions and that number cannot be changed
            """
    }
}
