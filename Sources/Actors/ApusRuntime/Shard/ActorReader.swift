import Apus
import ApusActorCore
import ApusBase
import ApusProtocol
import ApusStorage

/// The implementation of a read operation. The shard sends the output once the actor's data is committed.
protocol ActorReader: ReadOperation {
    func read(_ actor: DescribedActor) throws -> Output
}

extension ReadPreviousHistory: ActorReader {
    func read(_ actor: DescribedActor) throws -> Output { try actor.history(isPrevious: true) }
}

extension ReadSavedRun: ActorReader {
    func read(_ actor: DescribedActor) throws -> Output {
        .encoded(try actor.savedRun(in: actor.partition.shard).jsonLine())
    }
}

extension ListFirings: ActorReader {
    func read(_ actor: DescribedActor) throws -> Output {
        let table =
            try actor.liveActor?.parts.schedules.table
            ?? actor.store.schedules(of: actor.id, in: actor.partition.id)
        let firings = table.firings.reversed().map { firing in
            Firing {
                ($0.number, $0.schedule, $0.action) = (firing.number, firing.schedule, firing.action)
                ($0.due, $0.startedAt) = (firing.dueTime.rawValue.instant, firing.startedAt.rawValue.instant)
                $0.endedAt = firing.endedAt?.rawValue.instant
                switch firing.outcome {
                case .running: $0.status = "running"
                case .completed(let output):
                    ($0.status, $0.value) = ("completed", output.map(JSONValue.encoded))
                case .failed(let reason): ($0.status, $0.reason) = ("failed", reason)
                case .skipped: $0.status = "skipped"
                }
            }
        }
        return Output {
            ($0.kind, $0.key, $0.firings) = (actor.address.kind.name, actor.address.key.parts, firings)
        }
    }
}

extension ListQueues: ActorReader {
    /// Lists the declared queues, plus any undeclared queues that still contain messages.
    func read(_ actor: DescribedActor) throws -> Output {
        let (declared, mailbox) = (try actor.kind.queues, try actor.mailbox())
        let queues = Set(declared.keys).union(mailbox.counts.map(\.queue)).sorted().map { name in
            Queue {
                ($0.name, $0.count) = (name, mailbox.count(in: name))
                ($0.capacity, $0.deadLetter) = (
                    declared[name]?.rules.capacity, declared[name]?.rules.deadLetterQueue
                )
            }
        }
        return Output { $0.queues = queues }
    }
}

extension ListMessages: ActorReader {
    func read(_ actor: DescribedActor) throws -> Output {
        let (declared, all) = (try actor.kind.queues, try actor.mailbox().messages(in: queue))
        guard declared[queue] != nil || !all.isEmpty else {
            throw ActorError.queueUnknown(queue, kind: actor.address.kind, known: Array(declared.keys))
        }
        let remaining = all.drop { $0.number <= after }
        let page = remaining.prefix(limit).map { message in
            Message {
                ($0.id, $0.body, $0.enqueuedAt) = (
                    message.number, .encoded(message.body), message.enqueuedAt.instant
                )
                $0.availableAt = message.visibleAt > 0 ? message.visibleAt.instant : nil
                ($0.priority, $0.delivery) = (message.priority, UInt64(message.deliveryCount))
                $0.sender = message.sender.flatMap { try? RequestContext.decode($0) }?.name
            }
        }.prefix(encodedWithin: 1 << 20)
        return Output { ($0.messages, $0.more) = (page, page.count < remaining.count) }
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
            let (header, end) = (stream.header, stream.committedOffset.index)
            return Stream {
                ($0.name, $0.status) = (header.settings.name, header.state == .open ? "open" : "ended")
                $0.events = end - min(max(header.start.index, header.oldest.index), end)
                ($0.endedAt, $0.expiresAt) = (
                    header.state == .open ? nil : header.endedAt.instant, header.expiry?.instant
                )
            }
        }
        return Output { $0.streams = streams }
    }
}
