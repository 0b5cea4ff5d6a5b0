import Apus
import ApusBase
import ApusClusterCore
import ApusGateway
import ApusMesh
import ApusProtocol
import ApusRuntime
import ApusServer
import Foundation
import Logging
import TestSupport

/// One or two nodes in this process, with real stores. They run until the process exits.
struct CountedNodes {
    private struct Status: Decodable { var backlogBytes: Int }

    /// The operator token of all nodes.
    static let token: String = String(repeating: "0123456789abcdef", count: 4)

    /// The host that owns all partitions.
    let owner: ActorHost
    /// The client port of the follower, or of the single node.
    let clientPort: Int
    private let hosts: [ActorHost]
    private let retainedNodes: [AnyObject]

    init(_ kinds: some Registry, in directory: String, isReplicated: Bool) async throws {
        var logger = Logger(label: "count")
        logger.logLevel = .warning
        var configuration = NodeConfiguration(
            dataDirectory: directory, port: 0, settings: HostSettings(shards: 1))
        try configuration.gateway.access.require(operatorToken: Self.token)
        guard isReplicated else {
            let node = try await Node.start(kinds, configuration: configuration, logger: logger) {
                fatalError("the journal failed: \($0)")
            }
            owner = node.host
            clientPort = node.port
            hosts = [node.host]
            retainedNodes = [node]
            return
        }
        var members: [MemberNode] = []
        for number in 1...2 {
            configuration.dataDirectory = "\(directory)/node\(number)"
            let mesh = MeshAddress(host: "127.0.0.1", port: UInt16(try FreePorts.take()))
            members.append(
                try await MemberNode.start(
                    kinds, configuration: configuration, cluster: ClusterConfiguration(mesh: mesh),
                    logger: logger, announce: { _ in }, onFailure: { fatalError("a node failed: \($0)") }))
        }
        let ownerID = try await Self.formCluster(members[0], members[1])
        hosts = members.compactMap(\.host)
        owner = hosts[Int(ownerID) - 1]
        clientPort = members[ownerID == 1 ? 1 : 0].port
        retainedNodes = members
    }

    /// Waits until every node has applied its journal to its state store, so that the instruction count
    /// includes that work.
    func waitUntilApplied() async throws {
        for host in hosts {
            _ = try await Self.poll("the state store") { () -> Status? in
                let status: Status = try Self.decode(await host.status())
                return status.backlogBytes == 0 ? status : nil
            }
        }
    }

    /// Forms a two-node cluster with one partition, waits until both replicas are in sync, and returns the
    /// owner's node ID.
    private static func formCluster(_ first: MemberNode, _ second: MemberNode) async throws -> UInt64 {
        let administrator = first.administrator
        _ = try await administrator.perform(.initialize, Payload(#"{"partitions":1,"replicationFactor":2}"#))
        let token = try await poll("a join token") { () -> String? in
            let created: TokensDocument.Token = try decode(
                await administrator.perform(.createToken, Payload("{}")))
            return created.token
        }
        let join = Payload(#"{"seed":"127.0.0.1:\#(first.port)","token":"\#(token)"}"#)
        _ = try await poll("the join") { try await second.administrator.perform(.join, join) }
        return try await poll("two in-sync replicas") { () -> UInt64? in
            let map: PartitionsDocument = try decode(await administrator.perform(.partitions, .null))
            return map.partitions.first { $0.inSync.count == 2 && $0.owner == $0.targets.first }?.owner
        }
    }

    /// Repeats `attempt` until it returns a value. The interval is long so that polling adds few instructions
    /// to the count.
    private static func poll<Value>(
        _ expectation: String, _ attempt: () async throws -> Value?
    ) async throws -> Value {
        var lastError = "none"
        for _ in 0..<240 {
            try await Task.sleep(for: .milliseconds(500))
            do { if let value = try await attempt() { return value } } catch { lastError = "\(error)" }
        }
        fatalError("timed out waiting for \(expectation); last error: \(lastError)")
    }

    private static func decode<Document: Decodable>(_ payload: Payload) throws -> Document {
        try JSONDecoder().decode(Document.self, from: Data(payload.bytes))
    }
}
