import ApusBase
import ApusProtocol
import NIOCore
import TestTiers
import Testing

@testable import ApusGateway

/// One view, its gateway's table and the actor's owner. Each step takes one nanosecond.
private struct World {
    /// Each step happens once, except for `receive` and `endCheck`.
    enum Step: CaseIterable {
        case startAuthorize, endAuthorize, startWatch, startView, disconnect, publish
        case failover, receive, endCheck
    }

    /// A message from the owner. Each output is the time at which it was published.
    private enum Message { case quiet(since: NIODeadline), notice, watchEnded, opened, output(NIODeadline) }

    private let permit: Permit
    private let holder = PermitHolder.request(1)
    /// Whether the owner's release reports the time of the latest notice.
    private let ownerReportsTime: Bool
    private var table = PermitTable<Message>()
    private var inTransit: [Message] = []
    private var check: (check: PermitTable<Message>.Check, askedAt: NIODeadline)?
    private var times: [Step: NIODeadline] = [:]
    private var now = NIODeadline.uptimeNanoseconds(1)
    private var isWatched = false
    /// The start of the latest call of `authorize` that has ended.
    private var allowedAt = NIODeadline.distantPast
    private(set) var steps: [Step] = []
    private(set) var checkCount = 0
    private(set) var undeliveredCount = 0
    private(set) var hasLeaked = false

    init(_ permit: Permit, ownerReportsTime: Bool, hasOtherView: Bool, failsOver: Bool) {
        self.permit = permit
        self.ownerReportsTime = ownerReportsTime
        if !failsOver { times[.failover] = .distantPast }
        guard hasOtherView else { return }
        isWatched = true
        _ = table.confirm(permit.actor, quietSince: .distantPast)
    }

    var wasDisconnectedFirst: Bool { steps.first == .disconnect }

    var nextSteps: [Step] {
        Step.allCases.filter { step in
            switch step {
            case .startAuthorize, .disconnect: !did(step)
            case .endAuthorize: !did(step) && did(.startAuthorize)
            case .startWatch: !isWatched && did(.endAuthorize)
            case .startView: !did(step) && did(.endAuthorize)
            case .publish: !did(step) && did(.startView) && did(.disconnect)
            case .failover: !did(step) && isWatched
            case .receive: !inTransit.isEmpty
            case .endCheck: check != nil
            }
        }
    }

    private func did(_ step: Step) -> Bool { times[step] != nil }

    mutating func perform(_ step: Step) {
        now = now + .nanoseconds(1)
        steps.append(step)
        switch step {
        case .startAuthorize: break
        case .endAuthorize:
            allowedAt = times[.startAuthorize] ?? .distantPast
            table.add(holder, with: IssuedPermit(permit: permit, askedAt: allowedAt))
        case .startWatch:
            isWatched = true
            let hasFailedOver = steps.contains(.failover)
            let quiet = Message.quiet(since: times[.disconnect] ?? .distantPast)
            inTransit.append(ownerReportsTime && !hasFailedOver ? quiet : .notice)
        case .startView: inTransit.append(.opened)
        case .disconnect: if isWatched { inTransit.append(.notice) }
        case .publish: publish()
        case .failover:
            isWatched = false
            inTransit.append(.watchEnded)
        case .receive: receive(inTransit.removeFirst())
        case .endCheck:
            guard let ended = check.take() else { break }
            allowedAt = ended.askedAt
            for message in table.allow(ended.check) { receive(message) }
        }
        times[step] = now
        if let started = table.startCheck() {
            check = (started, now)
            checkCount += 1
        }
    }

    private mutating func publish() {
        // The actor closes a connection that was open when it disconnected the user.
        let wasOpen = steps.first { $0 == .startView || $0 == .disconnect } == .startView
        if permit.operation == .connect, wasOpen { return }
        inTransit.append(.output(now))
        undeliveredCount += 1
    }

    private mutating func receive(_ message: Message) {
        switch message {
        case .quiet(let time):
            for released in table.confirm(permit.actor, quietSince: time) { receive(released) }
        case .notice: table.suspend(permit.actor, at: now)
        case .watchEnded: table.loseNotices(of: permit.actor)
        case .opened, .output:
            if table.blockedPermit(of: holder) != nil {
                _ = table.withhold(message, bytes: 1, of: permit)
                return
            }
            _ = table.recordDelivery(of: holder)
            guard case .output = message else { return }
            undeliveredCount -= 1
            if allowedAt < times[.disconnect] ?? .distantPast { hasLeaked = true }
        }
    }
}

@Suite("Orders of authorization and disconnection") struct NoticeOrderTests {
    private func permit(_ operation: AccessRequest.Operation) throws -> Permit {
        Permit(actor: try #require(ActorAddress(path: "list/a")), operation: operation)
    }

    /// Returns the first complete order of steps whose result violates `isValid`.
    private func violation(in world: World, of isValid: (World) -> Bool) -> [World.Step]? {
        let steps = world.nextSteps
        if steps.isEmpty { return isValid(world) ? nil : world.steps }
        for step in steps {
            var next = world
            next.perform(step)
            if let found = violation(in: next, of: isValid) { return found }
        }
        return nil
    }

    @Test(
        "A232: in every order, output after a disconnect is delivered, but only after a later authorization",
        arguments: [AccessRequest.Operation.read, .connect],
        TestTier.choose(quick: [false], system: [false, true]))
    func outputNeedsLaterAuthorization(operation: AccessRequest.Operation, failsOver: Bool) throws {
        for (reportsTime, hasOtherView) in [(true, false), (true, true), (false, false)] {
            let world = World(
                try permit(operation), ownerReportsTime: reportsTime, hasOtherView: hasOtherView,
                failsOver: failsOver)
            #expect(violation(in: world) { !$0.hasLeaked && $0.undeliveredCount == 0 } == nil)
        }
    }

    @Test("A disconnect before the authorization causes no further check")
    func earlierDisconnectCausesNoCheck() throws {
        let world = World(try permit(.read), ownerReportsTime: true, hasOtherView: false, failsOver: false)
        #expect(violation(in: world) { !$0.wasDisconnectedFirst || $0.checkCount == 0 } == nil)
    }

    @Test("A failure does not wait for an unreachable owner, and an open connection needs no notices")
    func failuresAndOpenConnectionsDoNotWait() throws {
        let permit = try permit(.connect)
        let holder = PermitHolder.request(1)
        var table = PermitTable<Int>()
        table.add(holder, with: IssuedPermit(permit: permit, askedAt: .uptimeNanoseconds(2)))
        #expect(table.blockedPermit(of: holder) == permit)
        #expect(table.blockedPermit(of: holder, isFailure: true) == nil)
        _ = table.confirm(permit.actor, quietSince: .uptimeNanoseconds(1))
        #expect(table.needsNotices(of: permit.actor))
        _ = table.recordDelivery(of: holder)
        #expect(!table.needsNotices(of: permit.actor))
        table.loseNotices(of: permit.actor)
        #expect(table.blockedPermit(of: holder) == nil)
    }

    @Test("The owner's report is a number, which release 0.10 does not read as a list of callers")
    func reportIsNumber() {
        let report = AccessNotice.quiet(micros: 1_500)
        #expect(report.payload.text == "1500" && report.payload.strings == nil)
        #expect(AccessNotice(report.payload) == report && AccessNotice(Payload("[]")) == .callers([]))
    }
}
