import ApusBase

extension Placement {
    /// Rebalances replicas. Underloaded nodes receive replicas until they reach their fair share, and
    /// overloaded nodes give up replicas until they are within their upper bound. The loops terminate because
    /// every move improves the balance.
    mutating func balanceReplicas() {
        var held = replicasByNode()
        for node in load.indices where acceptsReplicas[node] {
            let (share, low) = (
                shares.replicasPerNode[node], balancedRange(shares.replicasPerNode[node]).lowerBound
            )
            guard load[node] < low else { continue }
            while Double(load[node] + 1) <= share, pullReplica(to: node, widening: false, &held) {}
            // If the node is still below its minimum load, allow moves that exceed `scatterWidthMax`.
            while load[node] < low, pullReplica(to: node, widening: true, &held) {}
        }
        for node in load.indices where mayKeepReplicas[node] {
            for widening in [false, true] {
                while load[node] > balancedRange(shares.replicasPerNode[node]).upperBound,
                    shedReplica(from: node, widening: widening, &held)
                {}
            }
        }
    }

    /// Moves one replica to `node` from the most loaded node for which the move improves the balance. Returns
    /// whether a replica was moved. For `widening`, see `moveReplica`.
    private mutating func pullReplica(to node: Int, widening: Bool, _ held: inout [[Int]]) -> Bool {
        let donors = load.indices.filter { $0 != node && isWorthMoving(from: $0, to: node) }
            .sorted { (relativeLoad($1), $0) < (relativeLoad($0), $1) }
        for donor in donors where moveReplica(from: donor, to: node, widening: widening, &held) {
            return true
        }
        return false
    }

    /// Moves one replica from `node` to the least loaded node that can accept it. Returns whether a replica
    /// was moved. For `widening`, see `moveReplica`.
    private mutating func shedReplica(from node: Int, widening: Bool, _ held: inout [[Int]]) -> Bool {
        let takers = load.indices.filter {
            acceptsReplicas[$0] && $0 != node && isWorthMoving(from: node, to: $0)
        }
        .sorted { (relativeLoad($0), $0) < (relativeLoad($1), $1) }
        for taker in takers where moveReplica(from: node, to: taker, widening: widening, &held) {
            return true
        }
        return false
    }

    /// Allows a move that takes either node past its fair share only while no partition is moving. Otherwise
    /// a later plan may find a direct move, which saves a copy (D84). Limiting scatter needs such moves.
    private func isWorthMoving(from: Int, to: Int) -> Bool {
        let isDirect: Bool = relativeLoad(from) > 1 && relativeLoad(to) < 1
        return improvesBalance(from: from, to: to)
            && (isDirect || limitsScatter || isSettled.indices.allSatisfy { isSettled[$0] || isOffline[$0] })
    }

    /// Returns the partitions assigned to each node, limited to those that may be rebalanced (`isSettled`).
    private func replicasByNode() -> [[Int]] {
        var held = Array(repeating: [Int](), count: load.count)
        for partition in targets.indices where isSettled[partition] {
            let movable = targets[partition].dropFirst(isHeld(partition) ? 1 : 0)
            for node in movable { held[node].append(partition) }
        }
        return held
    }

    /// Moves one replica between two nodes without worsening the zone distribution. Returns whether a replica
    /// was moved. `held` lists the movable partitions on each node.
    ///
    /// `Planner.Limits.scatterWidthMax` limits the number of peers with which a node shares partitions. The
    /// move may exceed that limit only if `widening` is true. The method prefers the move that exceeds the
    /// limit least, then followers over owners, and breaks ties by hash.
    private mutating func moveReplica(from: Int, to: Int, widening: Bool, _ held: inout [[Int]]) -> Bool {
        var best: (place: Int, cost: (Int, Int, UInt64))?
        let id = map.nodes[to].id.rawValue
        for (place, partition) in held[from].enumerated() where isSettled[partition] {
            guard !targets[partition].contains(to), hasSpace(to, for: partition) else { continue }
            let excess = zoneExcess(of: to, in: partition, insteadOf: from)
            guard excess <= zoneExcess(of: from, in: partition, insteadOf: from) else { continue }
            let scatter = scatterExcess(of: to, in: partition, insteadOf: from)
            guard scatter == 0 || widening else { continue }
            let cost = (
                scatter, targets[partition][0] == from ? 1 : 0,
                PlacementRing.hash(map.constants.ring, UInt64(partition), id)
            )
            if let best, best.cost <= cost { continue }
            best = (place, cost)
        }
        guard let place = best?.place else { return false }
        replace(from, by: to, in: held[from].remove(at: place))
        return true
    }

    /// Balances ownership without copying data. It swaps owner and follower roles along a chain of
    /// partitions, from a node that owns too many to a node that can own more.
    mutating func balanceOwners() {
        for node in load.indices {
            while ownedCounts[node] > balancedRange(ownerShares[node]).upperBound {
                let hasRoom = load.indices.map { Double(ownedCounts[$0] + 1) <= ownerShares[$0].rounded(.up) }
                guard swapAlongChain(from: node, until: { hasRoom[$0] }) else { break }
            }
        }
        for node in load.indices where ownedCounts[node] < balancedRange(ownerShares[node]).lowerBound {
            while Double(ownedCounts[node] + 1) <= ownerShares[node] {
                let donors = load.indices.filter { Double(ownedCounts[$0]) > ownerShares[$0] }
                    .sorted { (relativeOwnerLoad($1), $0) < (relativeOwnerLoad($0), $1) }
                guard donors.contains(where: { swapAlongChain(from: $0) { $0 == node } }) else { break }
            }
        }
    }

    /// Moves the remaining partitions off owners that are unhealthy or shutting down, regardless of fair
    /// shares. A failover would move the partitions to the same replicas anyway, but with an outage.
    mutating func relieveUnfitOwners() {
        for partition in targets.indices where !isOffline[partition] {
            guard let owner = targets[partition].first, isUnfit[owner],
                let successor = targets[partition].first(where: { acceptsReplicas[$0] && !isUnfit[$0] })
            else { continue }
            makeOwner(successor, of: partition)
        }
    }

    private func relativeOwnerLoad(_ node: Int) -> Double {
        Double(ownedCounts[node]) / max(ownerShares[node], 0.001)
    }

    /// Reduces the number of partitions that `start` owns by one, and increases it for a node that satisfies
    /// `isEnd`. Searches breadth-first from owners to their followers, and promotes the follower at each hop.
    /// Returns false if no path exists.
    private mutating func swapAlongChain(from start: Int, until isEnd: (Int) -> Bool) -> Bool {
        var ownedBy = Array(repeating: [Int](), count: load.count)
        for partition in targets.indices where !isOffline[partition] && !isHeld(partition) {
            if let owner = targets[partition].first { ownedBy[owner].append(partition) }
        }
        var cameBy: [(partition: Int, owner: Int)?] = Array(repeating: nil, count: load.count)
        var queue = [start]
        var next = 0
        while next < queue.count {
            let owner = queue[next]
            next += 1
            for partition in ownedBy[owner] {
                for follower in targets[partition].dropFirst()
                where follower != start && cameBy[follower] == nil && ownerShares[follower] > 0 {
                    cameBy[follower] = (partition, owner)
                    guard isEnd(follower) else {
                        queue.append(follower)
                        continue
                    }
                    var node = follower
                    while node != start, let step = cameBy[node] {
                        makeOwner(node, of: step.partition)
                        node = step.owner
                    }
                    return true
                }
            }
        }
        return false
    }
}
