import Apus
import ApusActorCore
import ApusActorData
import ApusBase
import ApusProtocol
import ApusStorage

/// The implementation of a read operation. The shard sends the output once the actor's data is committed.
protocol ActorReader: ReadOperation {
    func read(_ actor: DescribedActor) throws -> Output
}

extension ReadHistoryPage: ActorReader {
    func read(_ actor: DescribedActor) throws -> Output {
        .encoded(try actor.partition.historyReads.page(self, of: actor).bytes)
    }
}

extension ListFirings: ActorReader {
    func read(_ actor: DescribedActor) throws -> Output {
        let table =
            try actor.liveActor?.parts.schedules.table
            ?? actor.store.schedules(of: actor.id, in: actor.partition.id)
        let firings = table.firings.reversed().map(\.document)
        return Output {
            $0.kind = actor.address.kind.name
            $0.key = actor.address.key.parts
            $0.firings = firings
        }
    }
}

extension ListQueues: ActorReader {
    /// Lists the declared queues, plus any undeclared queues that still contain messages.
    func read(_ actor: DescribedActor) throws -> Output {
        let declared = try actor.kind.queues
        let summaries = try actor.queueSummaries()
        let deadLetters = try actor.kind.deadLetters
        let names = Set(declared.keys).union(summaries.map(\.name))
        let queues = names.sorted().map { name in
            let deadLetter = deadLetters.queue(for: name)
            let summary = summaries.first { $0.name == name }
            return Queue {
                $0.name = name
                $0.count = summary?.count ?? 0
                $0.bytes = summary?.byteCount
                $0.oldestAvailableAt = summary?.earliestArrival.instant
                $0.capacity = declared[name]?.rules.capacity
                $0.deadLetter = names.contains(deadLetter) ? deadLetter : nil
                $0.deadLettersOf = deadLetters.sources(of: name).keys.sorted().nonEmpty
            }
        }
        return Output { $0.queues = queues }
    }
}

extension ListMessages: ActorReader {
    func read(_ actor: DescribedActor) throws -> Output {
        let declared = try actor.kind.queues
        let contents = try actor.queues()
        let isKnown = try declared[queue] != nil || !actor.kind.deadLetters.sources(of: queue).isEmpty
        guard isKnown || contents.mailbox.count(in: queue) > 0 else {
            throw ActorError.queueUnknown(queue, kind: actor.address.kind, known: Array(declared.keys))
        }
        let bytesMax = 1 << 20
        let messages = try contents.messages(in: queue, after: after, limit: limit, bytesMax: bytesMax)
        // A message that the run has never received owes nothing, and needs no read of the history.
        let owedCount = try actor.runRecord()?.owedRollbackCount ?? 0
        let handled = owedCount > 0 ? messages : messages.filter { $0.originalNumber != nil }
        let owed = try actor.owedRollbacks(of: Set(handled.map(\.firstNumber)))
        let page = messages.map { message in
            Message {
                $0.id = message.number
                $0.body = .encoded(message.body)
                $0.enqueuedAt = message.enqueuedAt.instant
                $0.availableAt = message.visibleAt > 0 ? message.visibleAt.instant : nil
                $0.priority = message.priority
                $0.delivery = UInt64(message.deliveryCount)
                $0.sender = message.sender.flatMap { try? RequestContext.decode($0) }?.name
                $0.owes = owed[message.firstNumber]
                $0.failure = message.failure?.document
            }
        }.prefix(encodedWithin: bytesMax)
        let next = try contents.messages(in: queue, after: page.last?.id ?? after, limit: 1, bytesMax: 0)
        return Output {
            $0.messages = page
            $0.more = !next.isEmpty
        }
    }
}

extension ListStreams: ActorReader {
    func read(_ actor: DescribedActor) throws -> Output {
        var registry = StreamRegistry()
        if let part = actor.liveActor?.parts.streams, part.isInUse {
            registry = part.snapshot().registry
        } else {
            try registry.load { from, last in
                try actor.store.items(
                    from: from, through: last, of: actor.id, in: actor.partition.id, space: .stream
                )
                .map { ($0.id, $0.body) }
            }
        }
        let streams = registry.streams.sorted { $0.key < $1.key }.map { _, stream in
            let header = stream.header
            let end = stream.committedOffset.index
            return Stream {
                $0.name = header.settings.name
                $0.status = header.state == .open ? "open" : "ended"
                $0.events = end - min(max(header.start.index, header.oldest.index), end)
                $0.endedAt = header.state == .open ? nil : header.endedAt.instant
                $0.expiresAt = header.expiry?.instant
            }
        }
        return Output { $0.streams = streams }
    }
}
