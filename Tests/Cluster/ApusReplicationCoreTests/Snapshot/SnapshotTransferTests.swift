import ApusBase
import ApusReplicationCore
import Testing

/// Simulates both ends of a snapshot transfer, with an unreliable connection and asynchronous disks.
private struct Transfer {
    static let settings: SnapshotSettings = {
        var settings = SnapshotSettings()
        settings.windowChunks = 3
        settings.offerRetryTicks = 5
        settings.timeoutTicks = 40
        return settings
    }()

    let header: SnapshotHeader
    let chunks: [SnapshotChunk]
    var random: SplitMix64
    var sender: SnapshotSender
    var receiver: SnapshotReceiver?
    var isLinked = false
    var toReceiver: [SnapshotMessage] = []
    var toSender: [SnapshotReply] = []
    var reads: [Int] = []
    /// The chunks on the receiver's disk, in order.
    var writtenChunks: [SnapshotChunk] = []
    var pendingChunks: [SnapshotChunk] = []
    var mustInstall = false
    var isInstalled = false
    var sentCount = 0
    var senderOutcomes: [SnapshotSender.Outcome] = []
    var receiverOutcomes: [SnapshotReceiver.Outcome] = []
    var inFlightMax = 0

    init(seed: UInt64, chunkCount: Int = 12) {
        random = SplitMix64(seed: seed)
        var header = SnapshotMessageTests.header
        header.byteCount = chunkCount * 8
        header.chunkBytes = 8
        self.header = header
        var hash = SnapshotHash(header)
        chunks = (0..<chunkCount).map { index in
            let bytes = [UInt8](repeating: UInt8(index), count: 8)
            hash.add(bytes)
            return SnapshotChunk(index: index, hash: hash.value, bytes: bytes)
        }
        sender = SnapshotSender(header, settings: Self.settings)
    }

    mutating func feed(_ event: SnapshotSender.Event) {
        for effect in sender.handle(event) {
            switch effect {
            case .send(let message):
                if case .chunk = message { sentCount += 1 }
                if isLinked { toReceiver.append(message) }
            case .read(let chunk): reads.append(chunk)
            case .ended(let outcome): senderOutcomes.append(outcome)
            }
        }
        let ahead = toReceiver.count { if case .chunk = $0 { true } else { false } }
        inFlightMax = max(inFlightMax, ahead + pendingChunks.count)
    }

    mutating func feed(_ event: SnapshotReceiver.Event) {
        guard var receiver else { return }
        let effects = receiver.handle(event)
        self.receiver = receiver
        for effect in effects {
            switch effect {
            case .answer(let answer): if isLinked { toSender.append(answer) }
            case .write(let chunk): pendingChunks.append(chunk)
            case .install: mustInstall = true
            case .ended(let outcome):
                receiverOutcomes.append(outcome)
                self.receiver = nil
                if outcome != .installed { (writtenChunks, pendingChunks) = ([], []) }
            }
        }
    }

    mutating func setLinked(_ isUp: Bool) {
        guard isUp != isLinked else { return }
        isLinked = isUp
        (toReceiver, toSender) = ([], [])
        feed(isUp ? SnapshotSender.Event.linkUp : .linkDown)
        if !isUp { feed(SnapshotReceiver.Event.linkDown) }
    }

    /// Completes at most one randomly chosen pending operation.
    mutating func step() {
        switch Int.random(in: 0..<5, using: &random) {
        case 0 where !reads.isEmpty: feed(.chunk(chunks[reads.removeFirst()]))
        case 1 where !toReceiver.isEmpty: deliver(toReceiver.removeFirst())
        case 2 where !toSender.isEmpty: feed(.answer(toSender.removeFirst()))
        case 3 where !pendingChunks.isEmpty:
            writtenChunks.append(pendingChunks.removeFirst())
            feed(.written(next: writtenChunks.count))
        case 4 where mustInstall:
            mustInstall = false
            isInstalled = true
            feed(SnapshotReceiver.Event.installed)
        default: break
        }
    }

    private mutating func deliver(_ message: SnapshotMessage) {
        if receiver == nil, case .offer(let header) = message {
            if isInstalled {
                toSender.append(SnapshotReply(header.partition, id: header.id, .refused(.notWanted)))
                return
            }
            receiver = SnapshotReceiver(header, settings: Self.settings)
            writtenChunks = []
        }
        feed(.message(message))
    }

    mutating func tick() {
        feed(SnapshotSender.Event.tick)
        feed(SnapshotReceiver.Event.tick)
    }

    /// Restarts the receiver, which loses the partial transfer.
    mutating func restartReceiver() {
        setLinked(false)
        receiver = nil
        (writtenChunks, pendingChunks, mustInstall) = ([], [], false)
    }
}

@Suite struct SnapshotTransferTests {
    @Test("A snapshot arrives whole and in order, a few chunks at a time")
    func snapshotArrivesWholeAndInOrderFewChunksAtTime() {
        for seed in 0..<20 as Range<UInt64> {
            var transfer = Transfer(seed: seed)
            transfer.setLinked(true)
            for _ in 0..<2_000 where transfer.senderOutcomes.isEmpty { transfer.step() }
            #expect(transfer.senderOutcomes == [.installed])
            #expect(transfer.receiverOutcomes == [.installed])
            #expect(transfer.writtenChunks == transfer.chunks)
            #expect(transfer.sentCount == transfer.chunks.count, "nothing goes twice over one connection")
            #expect(transfer.inFlightMax <= Transfer.settings.windowChunks)
            #expect(transfer.sender.acknowledgedChunks == transfer.header.chunkCount)
        }
    }

    @Test("A transfer resumes after a disconnect, and starts over after a restart")
    func transferResumesAfterDisconnect() {
        var resent = 0
        for seed in 0..<200 as Range<UInt64> {
            var transfer = Transfer(seed: seed)
            transfer.setLinked(true)
            var restarts = 0
            for number in 0..<20_000 where transfer.senderOutcomes.isEmpty {
                transfer.step()
                if number % 50 == 49 { transfer.tick() }
                switch transfer.random.next() % 100 {
                case 0: transfer.setLinked(!transfer.isLinked)
                case 1 where restarts < 2 && !transfer.isInstalled:
                    restarts += 1
                    transfer.restartReceiver()
                case 2...20: transfer.setLinked(true)
                default: break
                }
            }
            #expect(transfer.isInstalled, "seed \(seed)")
            let isKnown =
                transfer.senderOutcomes == [.installed] || transfer.senderOutcomes == [.refused(.notWanted)]
            #expect(isKnown, "seed \(seed): \(transfer.senderOutcomes)")
            #expect(transfer.writtenChunks == transfer.chunks, "seed \(seed)")
            if restarts == 0 { resent = max(resent, transfer.sentCount - transfer.chunks.count) }
        }
        #expect(resent > 0, "some were lost with a connection")
    }

    @Test("A chunk lost on an open connection is resent")
    func chunkLostOnOpenConnectionIsResent() {
        var transfer = Transfer(seed: 1)
        transfer.setLinked(true)
        var hasLost = false
        for number in 0..<5_000 where transfer.senderOutcomes.isEmpty {
            if !hasLost, case .chunk? = transfer.toReceiver.first {
                transfer.toReceiver.removeFirst()
                hasLost = true
            }
            transfer.step()
            if number % 50 == 49 { transfer.tick() }
        }
        #expect(transfer.senderOutcomes == [.installed])
        #expect(transfer.writtenChunks == transfer.chunks)
    }

    @Test("Both sides time out and clean up without a peer")
    func bothSidesTimeOutAndCleanUpWithoutPeer() {
        var transfer = Transfer(seed: 3)
        transfer.setLinked(true)
        for _ in 0..<30 { transfer.step() }
        #expect(transfer.receiver != nil)
        transfer.setLinked(false)
        for _ in 0..<Transfer.settings.timeoutTicks { transfer.tick() }
        #expect(transfer.senderOutcomes == [.gaveUp])
        #expect(transfer.receiverOutcomes == [.abandoned])
        #expect(transfer.sender.handle(.linkUp).isEmpty)
    }

    @Test("A chunk read for a lost connection is not sent out of order")
    func chunkReadForLostConnectionIsNotSentOutOfOrder() {
        var transfer = Transfer(seed: 2)
        let (header, chunks) = (transfer.header, transfer.chunks)
        func accepted(_ next: Int) -> SnapshotSender.Event {
            .answer(SnapshotReply(header.partition, id: header.id, .accepted(next: next)))
        }
        _ = transfer.sender.handle(.linkUp)
        #expect(transfer.sender.handle(accepted(5)) == (5..<8).map { .read(chunk: $0) })
        _ = transfer.sender.handle(.linkDown)
        _ = transfer.sender.handle(.linkUp)
        // The receiver has restarted and has no chunks.
        #expect(transfer.sender.handle(accepted(0)).isEmpty, "as many reads are under way as may be")
        for stale in 5..<8 {
            #expect(transfer.sender.handle(.chunk(chunks[stale])) == [.read(chunk: stale - 5)])
        }
        let sent = transfer.sender.handle(.chunk(chunks[0]))
        #expect(sent == [.send(.chunk(header.partition, id: header.id, chunks[0]))])
    }

    @Test("A transfer is retried if the receiver is busy, but not if it rejects the snapshot")
    func transferIsRetriedIfReceiverIsBusy() {
        let header = SnapshotMessageTests.header
        for reason in SnapshotReply.Rejection.allCases {
            var sender = SnapshotSender(header, settings: Transfer.settings)
            #expect(sender.handle(.linkUp) == [.send(.offer(header))])
            let answer = SnapshotReply(header.partition, id: header.id, .refused(reason))
            let isBusy = reason == .busy
            #expect(sender.handle(.answer(answer)) == (isBusy ? [] : [.ended(.refused(reason))]))
            #expect(sender.handle(.tick) == (isBusy ? [.send(.offer(header))] : []))
            // Without a response, the usual interval applies again.
            var later: [SnapshotSender.Effect] = []
            for _ in 0..<Transfer.settings.offerRetryTicks { later += sender.handle(.tick) }
            #expect(later == (isBusy ? [.send(.offer(header))] : []))
        }
    }

    @Test("A read or write error ends the transfer on both sides")
    func readOrWriteErrorEndsTransferOnBothSides() {
        var broken = Transfer(seed: 4)
        broken.setLinked(true)
        for _ in 0..<20 { broken.step() }
        broken.feed(SnapshotSender.Event.broken)
        for _ in 0..<200 { broken.step() }
        #expect(broken.senderOutcomes == [.broken])
        #expect(broken.receiverOutcomes == [.abandoned])
        var failing = Transfer(seed: 5)
        failing.setLinked(true)
        while failing.pendingChunks.isEmpty { failing.step() }
        failing.feed(SnapshotReceiver.Event.failed)
        for _ in 0..<200 where failing.senderOutcomes.isEmpty { failing.step() }
        #expect(failing.senderOutcomes == [.refused(.failed)])
        #expect(failing.receiverOutcomes == [.failed])
    }

    @Test("Messages of another snapshot change nothing")
    func messagesOfAnotherSnapshotChangeNothing() {
        let header = SnapshotMessageTests.header
        var sender = SnapshotSender(header)
        _ = sender.handle(.linkUp)
        let before = sender
        for (partition, id) in [(PartitionID(1), header.id), (header.partition, 9)] {
            let answer = SnapshotReply(partition, id: id, .accepted(next: 0))
            #expect(sender.handle(.answer(answer)).isEmpty)
        }
        #expect(sender == before)
        var receiver = SnapshotReceiver(header)
        #expect(receiver.handle(.message(.end(header.partition, id: 9))).isEmpty)
        #expect(receiver.handle(.message(.end(header.partition, id: header.id))) == [.ended(.abandoned)])
        // The transfer fails if the receiver acknowledges chunks that were never sent.
        let answer = SnapshotReply(header.partition, id: header.id, .accepted(next: 99))
        #expect(sender.handle(.answer(answer)) == [.ended(.refused(.failed))])
    }
}
