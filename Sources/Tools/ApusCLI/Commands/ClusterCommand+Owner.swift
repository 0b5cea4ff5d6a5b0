import ApusBase
import ApusProtocol
import ArgumentParser
import Foundation

extension ClusterCommand {
    struct Owner: NodeCommand {
        static let configuration = CommandConfiguration(
            abstract: "Print the client address of the node that owns an actor.",
            discussion: "The actor does not need to exist. With --json, the output has the partition as well."
        )

        @OptionGroup var common: CommonOptions
        @OptionGroup var actor: AddressArguments

        func run(on connection: NodeConnection) async throws {
            let address: ActorAddress = try actor.address
            let bytes: [UInt8] = try await connection.send(ClusterAPI.map.request())
            guard let map = try? RoutingMap.decode(Payload(bytes)) else {
                throw OperatorFailure.foreign(connection.location, "its partition map is invalid")
            }
            let partition: PartitionID = map.ring.partition(of: address)
            let id: NodeID? = map.entries.first { $0.partition == partition }?.owner
            guard let owner = map.nodes.first(where: { $0.node == id }) else {
                throw OperatorFailure.ended("partition \(partition.rawValue) has no owner at the moment")
            }
            guard common.json else { return Console.print(Phrases.oneLine(owner.address)) }
            let output = Output(
                partition: Int(partition.rawValue), node: UInt64(owner.node.rawValue),
                address: owner.address)
            Console.print(json: Array(try JSONEncoder().encode(output)))
        }

        private struct Output: Encodable {
            var partition: Int
            var node: UInt64
            var address: String
        }
    }
}
