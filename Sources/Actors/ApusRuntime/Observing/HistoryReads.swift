import ApusBase
import ApusExecutor
import ApusProtocol

/// Serves the histories and saved runs of a partition, and encodes only one page in each job of the shard.
final class HistoryReads {
    /// A snapshot whose remaining pages a client may request.
    private struct OpenRead {
        let id: UInt64
        let address: ActorAddress
        let subject: ReadHistoryPage.Subject
        let snapshot: HistorySnapshot
        var expiry: Timestamp
    }

    private static let openReadsMax: Int = 8
    private static let idleTimeout: Duration = .seconds(30)

    private unowned let partition: OwnedPartition
    /// The least recently used read is first.
    private var openReads: [OpenRead] = []

    init(_ partition: OwnedPartition) { self.partition = partition }

    /// Replies with a whole document.
    func reply(
        to request: ShardRequest, with subject: ReadHistoryPage.Subject, of actor: DescribedActor
    ) throws {
        let snapshot = try actor.snapshot(of: subject)
        let shard = partition.shard
        // Reply only after the commit, because a crash could revert the data that is read here (A12).
        let position: LogPosition = actor.liveActor == nil ? .zero : partition.position
        let bytesMax: Int = shard.settings.unpagedHistoryBytesMax
        var pages = HistoryPages()
        func encodePage(from start: Int?) {
            guard !request.isFinished else { return }
            let outcome: Result<Int?, any Error> = Result {
                try Self.appendPage(of: snapshot, from: start, to: &pages, within: bytesMax)
            }
            switch outcome {
            case .failure(let error):
                shard.replyToRead(request, with: .failure(error as? ActorError ?? .hostFailure(error)))
            case .success(nil):
                shard.replyToRead(request, with: .success(.document(pages.document)), at: position)
            case .success(let next?):
                // `unsafe` is acceptable because the closure runs only on the shard.
                nonisolated(unsafe) let encodeNext = { encodePage(from: next) }
                shard.executor.postToNextRound { encodeNext() }
            }
        }
        encodePage(from: nil)
    }

    /// Returns the start of the next page, if there is one.
    private static func appendPage(
        of snapshot: HistorySnapshot, from start: Int?, to pages: inout HistoryPages, within bytesMax: Int
    ) throws -> Int? {
        guard pages.byteCount <= bytesMax else {
            throw ActorError(
                .tooLarge,
                "the history exceeds the limit of \(bytesMax) bytes for one response; use `paged=true`",
                metadata: ["limit": String(bytesMax)])
        }
        let (members, next) = try snapshot.page(from: start, limit: ReadHistoryPage.limitMax)
        _ = pages.append(.object(members + ["next": next?.description]))
        return next
    }

    /// Returns a page, and keeps its snapshot if more pages follow.
    func page(_ operation: ReadHistoryPage, of actor: DescribedActor) throws -> Payload {
        let expiry = partition.shard.reading.wall + Self.idleTimeout
        var read: OpenRead
        var start: Int?
        if let cursor = operation.after {
            (read, start) = try take(cursor, of: operation.subject, at: actor.address)
            read.expiry = expiry
        } else {
            read = OpenRead(
                id: partition.shard.generator.next(), address: actor.address, subject: operation.subject,
                snapshot: try actor.snapshot(of: operation.subject), expiry: expiry)
        }
        let (members, next) = try read.snapshot.page(from: start, limit: operation.limit)
        guard let next else { return .object(members) }
        if openReads.count == Self.openReadsMax { openReads.removeFirst() }
        openReads.append(read)
        removeExpired()
        return .object(members + ["next": "\(read.id)-\(next)"])
    }

    private func take(
        _ cursor: String, of subject: ReadHistoryPage.Subject, at address: ActorAddress
    ) throws(ActorError) -> (OpenRead, start: Int?) {
        let parts = cursor.split(separator: "-")
        guard parts.count == 2, let id = UInt64(parts[0]), let start = UInt32(parts[1]) else {
            throw .validation("after must be the value of next in the previous page", field: "after")
        }
        let index = openReads.firstIndex { $0.id == id && $0.address == address && $0.subject == subject }
        guard let index else {
            throw ActorError(
                .streamExpired,
                """
                the cursor for the history of \(address) has expired, or more than \(Self.openReadsMax) \
                histories of its partition are being read; wait briefly, and start again
                """)
        }
        return (openReads.remove(at: index), Int(start))
    }

    func removeExpired() {
        openReads.removeAll { $0.expiry <= partition.shard.reading.wall }
        guard let next = openReads.first?.expiry else { return }
        partition.timers.schedule(ComponentTimer.historyReads.id, at: next.rawValue)
    }
}
