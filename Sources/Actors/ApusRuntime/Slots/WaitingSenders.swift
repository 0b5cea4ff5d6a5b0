/// The senders that await replies from one actor, indexed by request, message and timeout.
///
/// The indexes avoid linear scans, because an actor can have 10,000 waiting senders.
final class WaitingSenders {
    typealias Sender = WaitQueue.Sender

    private var senders = OrderedTable<ObjectIdentifier, Sender>()
    /// The senders waiting for each message. A retried request adds another sender for the same message.
    private var sendersByMessage: [UInt64: [ObjectIdentifier]] = [:]
    private var timeouts = TimerCore<ObjectIdentifier>()
    /// The number of senders whose request has no identity, so that it cannot be repeated at another owner.
    private(set) var unidentifiedCount: Int = 0

    var count: Int { senders.count }
    var nextTimeout: UInt64? { timeouts.nextDeadline() }

    func add(_ sender: Sender) {
        let id = ObjectIdentifier(sender.request)
        senders.append(sender, forKey: id)
        if !sender.hasIdentity { unidentifiedCount += 1 }
        sendersByMessage[sender.message, default: []].append(id)
        if let timeout = sender.timeout { timeouts.schedule(id, at: timeout) }
    }

    func senders(of message: UInt64) -> [Sender] {
        sendersByMessage[message]?.compactMap { senders[$0] } ?? []
    }

    func take(_ request: ShardRequest) -> Sender? { take(ObjectIdentifier(request)) }

    func take(of message: UInt64) -> [Sender] {
        sendersByMessage.removeValue(forKey: message)?.compactMap(take) ?? []
    }

    /// Removes the senders whose timeout has passed, the earliest timeout first.
    func take(timedOutAt time: UInt64) -> [Sender] {
        var taken: [Sender] = []
        while let id = timeouts.popDue(time) { if let sender = take(id) { taken.append(sender) } }
        return taken
    }

    /// Removes all senders, and returns them in the order of their arrival.
    func takeAll() -> [Sender] {
        sendersByMessage = [:]
        timeouts = TimerCore()
        unidentifiedCount = 0
        return exchange(&senders, with: OrderedTable()).values
    }

    private func take(_ id: ObjectIdentifier) -> Sender? {
        guard let sender = senders.removeValue(forKey: id) else { return nil }
        sendersByMessage[sender.message]?.removeAll { $0 == id }
        if sendersByMessage[sender.message]?.isEmpty == true { sendersByMessage[sender.message] = nil }
        if !sender.hasIdentity { unidentifiedCount -= 1 }
        if sender.timeout != nil { timeouts.cancel(id) }
        return sender
    }
}
