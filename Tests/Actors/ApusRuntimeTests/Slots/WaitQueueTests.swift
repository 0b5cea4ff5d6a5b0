import ApusBase
import ApusProtocol
import Testing

@testable import ApusRuntime

/// `@unchecked Sendable`: each test uses its queue on one thread.
@Suite("Wait queue of an address")
final class WaitQueueTests: @unchecked Sendable {
    enum Reason: CaseIterable { case busyActor, partition, completion, runEnd }

    private let queue = WaitQueue()
    private var responses: [String] = []
    private var onResponse: () -> Void = {}

    private func request(_ number: UInt64, deadline: UInt64? = nil) throws -> ShardRequest {
        let target = ActorAddress(kind: try ActorKind("counter"), key: try ActorKey(["a"]))
        return ShardRequest(
            token: RequestToken(rawValue: number),
            request: ActorRequest(target: target, operation: .describe),
            partition: PartitionID(0), deadline: deadline
        ) { [self] result in
            if case .failure(let error) = result { responses.append("\(number) \(error.code)") }
            onResponse()
        }
    }

    private func add(_ request: ShardRequest, for reason: Reason) {
        switch reason {
        case .busyActor: queue.block(request)
        case .partition: _ = queue.append(request)
        case .completion: queue.add(WaitQueue.Sender(request: request, message: 7, timeout: nil))
        case .runEnd: queue.awaitRun(request)
        }
    }

    /// Removes everything from a queue, and returns the numbers of its requests.
    private func drain(_ queue: WaitQueue) -> [UInt64] {
        _ = queue.unblock()
        var requests: [ShardRequest] = []
        while let request = queue.next() { requests.append(request) }
        requests += queue.takeSenders().map(\.request) + queue.runWaiters
        queue.endRun(.success(.timedOut))
        return requests.map(\.token.rawValue)
    }

    @Test("Blocked requests restart ahead of later arrivals, and only one drain starts")
    func blockedRequestsRestartFirst() throws {
        queue.block(try request(1))
        queue.block(try request(2))
        #expect(queue.append(try request(3)))
        #expect(!queue.unblock())
        #expect(!queue.prepend(try request(0)))
        #expect(drain(queue) == [0, 1, 2, 3])
        #expect(!queue.isInUse)
    }

    @Test("A cancelled request leaves the queue without a response", arguments: Reason.allCases)
    func cancelledRequestLeavesQueue(reason: Reason) throws {
        let requests = try [1, 2, 3].map { try request($0) }
        for request in requests { add(request, for: reason) }
        queue.cancel(requests[1])
        #expect(requests.map(\.isFinished) == [false, true, false])
        #expect(responses.isEmpty)
        #expect(drain(queue) == [1, 3])
    }

    @Test("Cancellation does not affect a running request")
    func cancellationSkipsRunningRequest() throws {
        let running = try request(1)
        queue.cancel(running)
        #expect(!running.isFinished)
    }

    @Test(
        "A deadline fails every request except a sender whose message is stored", arguments: Reason.allCases)
    func deadlineFailsWaitingRequests(reason: Reason) throws {
        add(try request(1, deadline: 100), for: reason)
        add(try request(2, deadline: 101), for: reason)
        add(try request(3), for: reason)
        queue.expire(at: 100)
        #expect(responses == (reason == .completion ? [] : ["1 \(ActorError.deadlineExceeded.code)"]))
        #expect(drain(queue) == (reason == .completion ? [1, 2, 3] : [2, 3]))
    }

    @Test("The next activation inherits requests but not deferred work", arguments: Reason.allCases)
    func nextActivationInheritsRequests(reason: Reason) throws {
        add(try request(1), for: reason)
        queue.afterTurn.append {}
        let next = WaitQueue()
        next.takeRequests(from: queue)
        #expect([queue.isInUse, next.isInUse] == [false, true])
        #expect([queue.afterTurn.count, next.afterTurn.count] == [1, 0])
        #expect(drain(next) == [1])
    }

    @Test("A response can add another request")
    func responseCanAddRequest() throws {
        let later = try request(2)
        onResponse = { [self] in queue.block(later) }
        queue.block(try request(1))
        queue.failUnstarted(.notOwner)
        #expect(responses == ["1 \(ActorError.notOwner.code)"])
        #expect(drain(queue) == [2])
    }

    @Test("The next timeout is the earliest one of the remaining senders")
    func earliestTimeoutIsNext() throws {
        for (number, timeout) in [(1, 30), (2, 10), (3, nil)] as [(UInt64, UInt64?)] {
            queue.add(WaitQueue.Sender(request: try request(number), message: number, timeout: timeout))
        }
        #expect(queue.nextTimeout == 10)
        _ = queue.takeSenders(of: 2)
        #expect(queue.nextTimeout == 30)
    }

    @Test("A sender leaves once, by its reply, its timeout or its cancellation")
    func senderIsRemovedOnce() throws {
        let requests = try (0..<5).map { try request($0) }
        for (request, (message, timeout)) in zip(
            requests, [(7, 30), (7, nil), (8, 10), (9, 20), (9, 40)] as [(UInt64, UInt64?)])
        {
            queue.add(WaitQueue.Sender(request: request, message: message, timeout: timeout))
        }
        queue.cancel(requests[2])
        #expect(queue.takeSenders(of: 8).isEmpty)
        #expect(queue.takeSenders(of: 7).map(\.request.token.rawValue) == [0, 1])
        #expect(queue.takeSenders(timedOutAt: 39).map(\.request.token.rawValue) == [3])
        #expect(queue.takeSenders(of: 9).map(\.request.token.rawValue) == [4])
        #expect(queue.nextTimeout == .max)
        #expect(!queue.isInUse)
    }

    @Test(
        "A later deadline still applies after an expiry and in the next activation",
        arguments: [Reason.busyActor, .partition, .runEnd])
    func laterDeadlineStillApplies(reason: Reason) throws {
        add(try request(1, deadline: 100), for: reason)
        add(try request(2, deadline: 200), for: reason)
        queue.expire(at: 150)
        let next = WaitQueue()
        next.takeRequests(from: queue)
        next.expire(at: 199)
        #expect(responses.count == 1)
        next.expire(at: 200)
        #expect(responses == [1, 2].map { "\($0) \(ActorError.deadlineExceeded.code)" })
    }
}
