import ApusProtocol
import ArgumentParser

struct StatusCommand: NodeCommand {
    static let configuration = CommandConfiguration(
        commandName: "status", abstract: "Show a node's status and activity counters.")

    @OptionGroup var common: CommonOptions

    func run(on node: NodeConnection) async throws {
        let bytes = try await node.send(NodeAPI.status.request())
        if let reason = try? node.decode([String: String].self, from: bytes)["waiting"] {
            throw OperatorFailure.ended(reason)
        }
        let status = try node.decode(StatusDocument.self, from: bytes)
        if common.json { return Console.print(json: bytes) }
        let cluster = try? await node.fetch(ClusterAPI.describe.request())
        Console.print(ActorText.status(status, in: cluster, at: node.location, now: .now, .automatic))
        if cluster?.isOutdated == true { Console.print(ClusterText.unknownState) }
    }
}
