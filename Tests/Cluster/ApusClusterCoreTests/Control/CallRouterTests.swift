import ApusBase
import ApusClusterCore
import ApusProtocol
import Testing

@Suite("Requests at an owner that does not respond") struct CallRouterTests {
    /// A test harness with node 1's router, one partition and a manual clock. Records the router's effects.
    private struct CallRouterHarness {
        var router = CallRouter<String>(me: NodeID(rawValue: 1))
        let owner: NodeID
        var now = Duration.zero
        var attempts: [CallAttempt] = []
        var probes: [CallAttempt] = []
        var abandonedCount = 0
        var replies: [String: Result<ActorReply, ActorError>] = [:]
        /// The response to every probe, or nil to leave probes unanswered.
        var probeResult: Result<ActorReply, ActorError>?

        init(owner: UInt64) { self.owner = NodeID(rawValue: owner) }

        mutating func handle(_ event: (inout CallRouter<String>, inout [CallRouter<String>.Effect]) -> Void) {
            var effects: [CallRouter<String>.Effect] = []
            event(&router, &effects)
            for effect in effects {
                switch effect {
                case .reply(let name, let result): replies[name] = result
                case .abandon: abandonedCount += 1
                case .submit(let attempt, let request), .forward(let attempt, let request, _):
                    handle { $0.attemptStarted(attempt, as: .peer(1), &$1) }
                    guard case .describe = request.operation else {
                        attempts.append(attempt)
                        break
                    }
                    probes.append(attempt)
                    if let probeResult { end(attempt, probeResult) }
                }
            }
        }

        mutating func end(_ attempt: CallAttempt, _ result: Result<ActorReply, ActorError>) {
            handle { [now] in $0.attemptEnded(attempt, .answered(result), now: now, &$1) }
        }

        mutating func begin(_ name: String, _ operation: ActorRequest.Operation, millis: UInt64? = nil) throws
        {
            let target = try ActorAddress(kind: ActorKind("cart"), key: ActorKey([name]))
            let request = ActorRequest(target: target, operation: operation, timeLeftMillis: millis)
            handle { [now, owner] in
                _ = $0.begin(request, in: PartitionID(0), ownedBy: owner, for: name, now: now, &$1)
            }
        }

        mutating func advance(seconds: Int) {
            for _ in 0..<seconds * 4 {
                now += .milliseconds(250)
                handle { [now, owner] in $0.retry(now: now, owner: { _ in owner }, &$1) }
            }
        }
    }

    @Test("Requests fail after the timeout, and a mutation reports an unknown outcome", arguments: [1, 2])
    func silentOwnerTimesOutRequests(owner: UInt64) throws {
        var harness = CallRouterHarness(owner: owner)
        try harness.begin("read", .history)
        try harness.begin("change", .destroy)
        harness.advance(seconds: 9)
        #expect(harness.replies.isEmpty && harness.probes.count == 1)
        harness.advance(seconds: 2)
        #expect(harness.replies == ["read": .failure(.ownerUnavailable), "change": .failure(.uncommitted)])
        #expect(harness.abandonedCount == 3 && harness.router.isEmpty)
        harness.end(harness.attempts[1], .success(.destroyed))
        #expect(harness.replies["change"] == .failure(.uncommitted))
    }

    @Test("D56: a pause of the process extends the timeouts for an owner, but not a client's deadline")
    func pauseBlamesNoOwner() throws {
        var harness = CallRouterHarness(owner: 2)
        try harness.begin("silent", .history)
        try harness.begin("redirected", .history)
        try harness.begin("hurried", .history, millis: 5_000)
        harness.advance(seconds: 2)
        harness.now += .seconds(40)
        for _ in 0..<2 { harness.router.discountPauses(total: .seconds(40), now: harness.now) }
        for attempt in harness.attempts[1...] { harness.end(attempt, .failure(.notOwner)) }
        harness.advance(seconds: 6)
        #expect(harness.replies == ["hurried": .failure(.deadlineExceeded)] && harness.attempts.count == 4)
        harness.advance(seconds: 2)
        #expect(harness.replies["silent"] == .failure(.ownerUnavailable))
    }

    @Test("Long waits continue while the owner responds, and share one probe per partition")
    func waitsContinueWhileOwnerResponds() throws {
        var harness = CallRouterHarness(owner: 2)
        harness.probeResult = .failure(ActorError("not_found", "", group: "actor"))
        for number in 0..<50 { try harness.begin("\(number)", .awaitRun) }
        harness.advance(seconds: 60)
        #expect(harness.replies.isEmpty && harness.probes.count == 30)
        harness.probeResult = nil
        harness.advance(seconds: 11)
        #expect(harness.replies.count == 50)
    }

    @Test("A probe that is rejected for overload does not count as progress")
    func overloadedProbeIsNotProgress() throws {
        var harness = CallRouterHarness(owner: 1)
        harness.probeResult = .failure(.overloaded)
        try harness.begin("change", .destroy)
        harness.advance(seconds: 11)
        #expect(harness.replies == ["change": .failure(.uncommitted)])
    }

    @Test(
        "A mutation's outcome remains unknown if its retry is rejected",
        arguments: [ActorError.overloaded, .ownerUnavailable, .deadlineExceeded, .stoppingBeforeStart])
    func rejectedRetryLeavesOutcomeUnknown(rejection: ActorError) throws {
        var harness = CallRouterHarness(owner: 1)
        try harness.begin("change", .request(queue: "q", body: .null, timeoutMillis: nil))
        harness.end(harness.attempts[0], .failure(.moved(as: "key")))
        harness.advance(seconds: 1)
        harness.end(harness.attempts[1], .failure(rejection))
        #expect(harness.replies == ["change": .failure(.moved)])
    }

    @Test("A request is not repeated if its action has passed on the rejection of a nested call")
    func errorOfActionIsFinal() throws {
        var harness = CallRouterHarness(owner: 2)
        try harness.begin("change", .request(queue: "q", body: .null, timeoutMillis: nil))
        harness.end(harness.attempts[0], .failure(.moved(as: "key")))
        harness.advance(seconds: 1)
        let error = ActorError(.actorMoved, "unknown outcome", metadata: ["thrownBy": "action"])
        harness.end(harness.attempts[1], .failure(error))
        #expect(harness.replies == ["change": .failure(error)])
    }

    @Test("A request that a stopping peer did not start goes to the next owner")
    func unstartedRequestIsRetried() throws {
        var harness = CallRouterHarness(owner: 2)
        try harness.begin("change", .request(queue: "q", body: .null, timeoutMillis: nil))
        harness.end(harness.attempts[0], .failure(.stoppingBeforeStart))
        harness.advance(seconds: 1)
        try #require(harness.replies.isEmpty && harness.attempts.count == 2)
        harness.end(harness.attempts[1], .success(.destroyed))
        #expect(harness.replies == ["change": .success(.destroyed)])
    }

    @Test("A request that a stopping peer may have started is retried only if that is safe")
    func startedRequestIsRetriedOnlyIfSafe() throws {
        var harness = CallRouterHarness(owner: 2)
        try harness.begin("change", .request(queue: "q", body: .null, timeoutMillis: nil))
        try harness.begin("wait", .awaitRun)
        for attempt in harness.attempts { harness.end(attempt, .failure(.stopping)) }
        harness.advance(seconds: 1)
        #expect(harness.replies == ["change": .failure(.moved)] && harness.attempts.count == 3)
    }

    @Test("A node that is stopping itself tells the client to use another node")
    func ownShutdownReachesClient() throws {
        var harness = CallRouterHarness(owner: 1)
        try harness.begin("wait", .awaitRun)
        harness.end(harness.attempts[0], .failure(.stopping))
        #expect(harness.replies == ["wait": .failure(.stopping)])
    }

    @Test("An outage shorter than the timeout fails no request") func shortOutageFailsNoRequest() throws {
        var harness = CallRouterHarness(owner: 1)
        try harness.begin("wait", .awaitRun)
        harness.advance(seconds: 7)
        harness.probeResult = .success(.document(.null))
        harness.end(harness.probes[0], .success(.document(.null)))
        harness.advance(seconds: 20)
        #expect(harness.replies.isEmpty)
    }

    @Test("A40: a subscription has no timeout, is not probed, and is resent until its error is final")
    func subscriptionWaitsForOwner() throws {
        var harness = CallRouterHarness(owner: 2)
        harness.router = CallRouter(me: NodeID(rawValue: 1), waitingMax: 0)
        try harness.begin("events", .subscribe(event: "changed"))
        for (index, error) in [ActorError.moved, .notOwner, .overloaded].enumerated() {
            harness.end(harness.attempts[index], .failure(error))
            harness.now += .seconds(60)
            harness.handle { [now = harness.now] in $0.retry(now: now, owner: { _ in nil }, &$1) }
            #expect(harness.router.waitingCount == 0)
            harness.advance(seconds: 12)
            try #require(harness.attempts.count == index + 2)
        }
        #expect(harness.replies.isEmpty && harness.probes.isEmpty)
        harness.end(harness.attempts[3], .failure(.internalError))
        #expect(harness.replies == ["events": .failure(.internalError)] && harness.router.isEmpty)
    }

    @Test("A call that is abandoned early is abandoned at the owner once its handle is known")
    func earlyAbandonReachesOwner() throws {
        var router = CallRouter<String>(me: NodeID(rawValue: 1))
        var effects: [CallRouter<String>.Effect] = []
        let target = try ActorAddress(kind: ActorKind("cart"), key: ActorKey(["a"]))
        let id = router.begin(
            ActorRequest(target: target, operation: .awaitRun), in: PartitionID(0),
            ownedBy: NodeID(rawValue: 2), for: "a", now: .zero, &effects)
        guard case .forward(let attempt, _, _)? = effects.popLast() else {
            Issue.record("the call was not forwarded")
            return
        }
        router.abandon(id, &effects)
        router.attemptStarted(attempt, as: .peer(7), &effects)
        var handles: [CallHandle] = []
        for case .abandon(let handle) in effects { handles.append(handle) }
        #expect(handles == [.peer(7)] && router.isEmpty)
    }
}
