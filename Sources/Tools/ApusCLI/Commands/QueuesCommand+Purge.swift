import ApusBase
import ApusProtocol
import ArgumentParser

extension QueuesCommand {
    struct Purge: NodeCommand {
        static let configuration: CommandConfiguration = CommandConfiguration(
            abstract: "Delete all messages in a queue.",
            discussion: """
                Without --yes, the command only shows what would be deleted. Messages that arrive during \
                the purge can be deleted too. A sender that waits for a reply receives \
                queue.message_cancelled.
                """)

        @OptionGroup var common: CommonOptions
        @OptionGroup var target: AddressArguments

        @Option(help: "The queue to purge.")
        var queue: String

        @Flag(help: "Delete the messages. Without it, the command only shows a preview.")
        var yes: Bool = false

        @Flag(help: "Show what the command would do, and change nothing.")
        var preview: Bool = false

        @OptionGroup var attribution: Attribution

        func run(on node: NodeConnection) async throws {
            let address = try target.address
            // This fails for an unknown queue.
            _ = try await node.read(ListMessages(queue: queue, limit: 1), of: address)
            let (list, _) = try await node.read(ListQueues(), of: address)
            let totals = list.queues.first { $0.name == queue } ?? ListQueues.Queue()
            guard yes, !preview else {
                try await printPreview(of: totals, in: address, at: node)
                return
            }
            let command = attribution.sign(Steering(.purge(queue: queue)))
            // Limit the batches, so that a steady sender cannot keep the command running.
            let fullBatchCount =
                totals.count / Steering.purgeCountMax + (totals.bytes ?? 0) / Steering.purgeBytesMax
            for _ in 0...fullBatchCount {
                let document = try await node.sendCommand(address, command)
                let outcome: SteeringOutcome = try node.decode(from: document)
                if common.json {
                    Console.print(json: document)
                } else {
                    Console.print("\(address)  \(Phrases.oneLine(outcome.detail))")
                }
                if !outcome.changed { break }
            }
        }

        private func printPreview(
            of totals: ListQueues.Queue, in address: ActorAddress, at node: NodeConnection
        ) async throws {
            if common.json {
                Console.print(json: Payload(encoding: totals).bytes)
                return
            }
            guard totals.count > 0 else {
                Console.print("\(address)  queue \"\(queue)\" is empty")
                return
            }
            var line = "\(address)  messages to delete from queue \"\(queue)\": \(totals.count)"
            if let bytes = totals.bytes { line += ", about \(Phrases.bytes(UInt64(clamping: bytes)))" }
            if let oldest = totals.oldestAvailableAt {
                line += ", the first available at \(Phrases.time(oldest))"
            }
            Console.print(line)
            // Only owed rollbacks add to the totals, and a node that has any supports the preview.
            let actor: ActorDocument = try node.decode(from: await node.fetchActor(address))
            if actor.run?.owedRollbacks != nil {
                let preview = Steering(.purge(queue: queue), options: .preview)
                let outcome: SteeringOutcome = try node.decode(from: await node.sendCommand(address, preview))
                Console.print("\(address)  \(Phrases.oneLine(outcome.detail))")
            }
            Console.print("nothing was changed; pass --yes to delete")
        }
    }
}
