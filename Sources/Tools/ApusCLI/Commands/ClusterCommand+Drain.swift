import ApusProtocol
import ArgumentParser

/// The time for which a command waits until a node is empty.
struct WaitLimit: ParsableArguments {
    @Option(
        name: .customLong("timeout"),
        help: ArgumentHelp(
            "Stop waiting after this many seconds, or a time such as 5m.", valueName: "duration"),
        transform: { try Quantity.countOrDuration($0) })
    var seconds: Int = 3_600

    var deadline: ContinuousClock.Instant { .now + .seconds(min(seconds, Int(UInt32.max))) }
}

extension ClusterCommand {
    struct Drain: NodeCommand {
        static let configuration = CommandConfiguration(
            abstract: "Move all partitions off a node so that you can remove it.",
            discussion: """
                Other nodes take over the node's partitions, then its replicas and its role as a \
                voter. Calls are delayed briefly when an owner changes, but do not fail. The command \
                reports progress and exits when the node is empty:
                  apus cluster drain NODE
                  apus cluster leave NODE      after the node is empty
                You do not need to drain a node to restart it: on SIGTERM, a node hands over its \
                partitions before it stops. Two remaining nodes have only one voter, whose failure \
                stops the cluster.
                """)

        @OptionGroup var common: CommonOptions

        @Argument(help: "The node ID.")
        var node: UInt64

        @Flag(help: "Stop draining the node and return it to service.")
        var undo = false

        @Flag(help: "Do not wait until the node is empty.")
        var noWait = false

        @OptionGroup var limit: WaitLimit

        func run(on connection: NodeConnection) async throws {
            let request = ClusterRequest.Drain(node: node, undo: undo ? true : nil)
            try await common.send(ClusterAPI.drain.request(request), to: connection)
            if !undo, !noWait { try await waitUntilDrained(connection) }
        }

        private func waitUntilDrained(_ connection: NodeConnection) async throws(OperatorFailure) {
            let deadline = limit.deadline
            var last = ""
            while true {
                guard let found = try await connection.fetchNodes().first(where: { $0.node == node }) else {
                    throw OperatorFailure.ended("node \(node) is no longer in the cluster")
                }
                guard found.draining else {
                    throw OperatorFailure.ended("the drain was cancelled by another command")
                }
                let copies = found.inSync + found.learns
                if copies == 0, found.consensus == nil {
                    let message = "node \(node) is empty; stop it, then run `apus cluster leave \(node)`"
                    Console.print(DoneDocument(message: message), asJSON: common.json, or: [message])
                    return
                }
                let vote = found.consensus.map { ", and is a control plane \($0)" } ?? ""
                let line = "node \(node) owns \(found.owns) partitions and has \(copies) replicas\(vote)"
                if line != last { Console.printError(line) }
                last = line
                guard ContinuousClock.now < deadline else {
                    throw OperatorFailure.ended(
                        """
                        the node is still draining after \(limit.seconds) seconds; check progress with \
                        `apus cluster nodes`, or cancel with --undo
                        """)
                }
                do { try await Task.sleep(for: .milliseconds(500)) } catch {
                    throw OperatorFailure.ended("interrupted; the node is still draining")
                }
            }
        }
    }

    struct Leave: NodeCommand {
        static let configuration = CommandConfiguration(
            abstract: "Remove a drained or lost node from the cluster.",
            discussion: """
                If the node is running, its process exits. Its data directory cannot be reused: to \
                add the machine again, join it with an empty directory. Erase the old directory, because \
                it may still contain actor data and the cluster's authority key.

                If the node is down, the command drains it, and waits while other nodes take over.
                """)

        @OptionGroup var common: CommonOptions

        @Argument(help: "The node ID.")
        var node: UInt64

        @OptionGroup var limit: WaitLimit

        func run(on connection: NodeConnection) async throws {
            let deadline = limit.deadline
            var isDraining: Bool = false
            for attempt in 0... {
                do {
                    return try await common.send(
                        ClusterAPI.leave.request(ClusterRequest.Leave(node: node)), to: connection)
                } catch {
                    guard .now < deadline, try await isBeingReplaced(connection) else { throw error }
                }
                if attempt == 0 { Console.printError("waiting for other nodes to replace node \(node)") }
                if !isDraining { isDraining = await drain(connection, reportsRejection: attempt == 0) }
                try await Task.sleep(for: .milliseconds(500))
            }
        }

        /// Ends the cluster's wait for the node's return, which `--rebuild-delay-seconds` can make long.
        /// - Returns: false if the cluster has rejected the request, for example during an election.
        private func drain(_ connection: NodeConnection, reportsRejection: Bool) async -> Bool {
            do {
                _ = try await connection.send(ClusterAPI.drain.request(ClusterRequest.Drain(node: node)))
            } catch {
                if reportsRejection { Console.printError("cannot drain node \(node) yet: \(error)") }
                return false
            }
            Console.printError("draining it; to keep the node, run `apus cluster drain \(node) --undo`")
            return true
        }

        /// Returns whether the cluster can replace the node automatically: the node is down, no partition is
        /// offline, and enough nodes remain to take over its replicas and its voter role.
        private func isBeingReplaced(_ connection: NodeConnection) async throws -> Bool {
            let cluster: ClusterDocument = try await connection.fetch(ClusterAPI.describe.request())
            let nodes = try await connection.fetchNodes()
            guard let lost = nodes.first(where: { $0.node == node && $0.state == "down" }) else {
                return false
            }
            let voters =
                lost.consensus == nil || lost.draining
                ? 0 : min(cluster.voterTarget ?? 3, cluster.voters?.count ?? 0)
            let usable = nodes.count { $0.state != "down" && !$0.draining }
            return cluster.partitionsOffline == 0 && usable >= max(cluster.replicationFactor ?? 1, voters)
        }
    }
}
