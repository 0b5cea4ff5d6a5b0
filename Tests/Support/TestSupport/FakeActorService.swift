import ApusBase
import ApusProtocol
import Synchronization

/// An in-memory `ActorService` for gateway tests. It hosts counters and deduplicates requests as a real host
/// does.
///
/// The `counter` kind has the actions `increment`, `count`, `echo`, `large`, `fail`, `crash` and `hold`, the
/// queue `requests`, and the events `changed` and `@changes`. `hold`, queued requests and the blob requests
/// of the key `hold` remain pending until the test calls `completePending`.
package final class FakeActorService: ActorService {
    /// A recorded call to the service.
    package enum RecordedCall: Sendable {
        case submitted(ActorRequest, RequestToken)
        case abandoned(RequestToken)
        case subscribed(RequestToken)
        case unsubscribed(RequestToken)
    }

    package typealias Reply = @Sendable (Result<ActorReply, ActorError>) -> Void

    private struct State {
        var nextToken: UInt64 = 1
        var counters: [ActorAddress: Int] = [:]
        var cachedReplies: [RequestIdentity: Result<ActorReply, ActorError>] = [:]
        var pendingReplies: [RequestToken: Reply] = [:]
        var subscriptions: [RequestToken: (request: ActorRequest, reply: Reply)] = [:]
        var executionCount = 0
        var startPositions: [String?] = []
        var recordedCalls: [RecordedCall] = []
        var waiters: [(@Sendable ([RecordedCall]) -> Bool, CheckedContinuation<Void, Never>)] = []
    }

    private let state = Mutex(State())
    package let kinds = ["counter"]

    package init() {}

    // MARK: Test inspection

    /// The number of requests executed, excluding duplicates.
    package var executionCount: Int { state.withLock { $0.executionCount } }
    package var recordedCalls: [RecordedCall] { state.withLock { $0.recordedCalls } }
    package var subscriptionCount: Int { state.withLock { $0.subscriptions.count } }
    /// The start position of each subscription request.
    package var startPositions: [String?] { state.withLock { $0.startPositions } }

    package var requests: [ActorRequest] {
        recordedCalls.compactMap { if case .submitted(let request, _) = $0 { request } else { nil } }
    }

    /// Waits until the recorded calls satisfy the condition.
    package func waitUntil(_ condition: @escaping @Sendable ([RecordedCall]) -> Bool) async {
        await withCheckedContinuation { continuation in
            let isMet = state.withLock { state in
                guard !condition(state.recordedCalls) else { return true }
                state.waiters.append((condition, continuation))
                return false
            }
            if isMet { continuation.resume() }
        }
    }

    package func waitForSubscriptions(_ count: Int) async {
        await waitUntil { happenings in
            happenings.count { if case .subscribed = $0 { true } else { false } } >= count
        }
    }

    package func waitForRequests(_ count: Int) async {
        await waitUntil { happenings in
            happenings.count { if case .submitted = $0 { true } else { false } } >= count
        }
    }

    /// Completes all pending requests with `result`.
    package func completePending(_ result: Result<ActorReply, ActorError>) {
        let held = state.withLock { state in
            defer { state.pendingReplies = [:] }
            return state.pendingReplies.values.map { $0 }
        }
        for reply in held { reply(result) }
    }

    /// Delivers an event to all of its subscribers.
    package func broadcast(
        _ event: String, of actor: ActorAddress, _ payload: Payload, at position: String? = nil,
        isPartial: Bool = false
    ) {
        for (request, _) in subscriptions(to: event, of: actor).values {
            request.stream?.yield(.event(payload, position: position, isPartial: isPartial))
        }
    }

    /// Ends every subscription of an event.
    package func endSubscriptions(_ event: String, of actor: ActorAddress, _ error: ActorError) {
        for (token, subscription) in subscriptions(to: event, of: actor) {
            abandon(token)
            subscription.reply(.failure(error))
        }
    }

    private func subscriptions(
        to event: String, of actor: ActorAddress
    ) -> [RequestToken: (request: ActorRequest, reply: Reply)] {
        state.withLock { $0.subscriptions }.filter {
            guard case .subscribe(event) = $0.value.request.operation else { return false }
            return $0.value.request.target == actor
        }
    }

    private func record(_ happening: RecordedCall) {
        let ready = state.withLock { state in
            state.recordedCalls.append(happening)
            let now = state.recordedCalls
            let ready = state.waiters.filter { $0.0(now) }
            state.waiters.removeAll { $0.0(now) }
            return ready.map { $0.1 }
        }
        for waiter in ready { waiter.resume() }
    }

    // MARK: ActorService

    @discardableResult
    package func submit(_ request: ActorRequest, reply: @escaping Reply) -> RequestToken {
        if request.operation.isSubscription { return subscribe(request, reply) }
        let (token, result) = state.withLock { state in
            let token = RequestToken(rawValue: state.nextToken)
            state.nextToken += 1
            if let identity = request.identity?.withoutAcknowledgement,
                let known = state.cachedReplies[identity]
            {
                return (token, Optional(known))
            }
            let result = Self.perform(request, &state)
            if let result {
                state.executionCount += 1
                if let identity = request.identity?.withoutAcknowledgement {
                    state.cachedReplies[identity] = result
                }
            } else {
                state.pendingReplies[token] = reply
            }
            return (token, result)
        }
        record(.submitted(request, token))
        if let result { reply(result) }
        return token
    }

    private static func perform(
        _ request: ActorRequest, _ state: inout State
    ) -> Result<ActorReply, ActorError>? {
        let address = request.target
        guard address.kind.name == "counter" else {
            return .failure(.kindNotFound(address.kind.name, known: ["counter"]))
        }
        let description = { (count: Int) in Payload("{\"state\":{\"count\":\(count)}}") }
        switch request.operation {
        case .getOrCreate:
            let isNew = state.counters[address] == nil
            let count = state.counters[address, default: 0]
            state.counters[address] = count
            return .success(.created(isNew, description(count)))
        case .create:
            guard state.counters[address] == nil else {
                return .failure(ActorError("duplicate_key", "it exists", group: "actor"))
            }
            state.counters[address] = 0
            return .success(.created(true, description(0)))
        case .describe:
            return state.counters[address].map { .success(.document(description($0))) }
                ?? .failure(.notFound(address))
        case .awaitRun, .subscribe: return nil
        case .connection: return .failure(ActorError(.connectionsUnsupported, "the kind has no connections"))
        case .blob where address.key.parts == ["hold"]: return nil
        case .blob: return .failure(ActorError(.blobNotFound, "the actor has no blobs"))
        case .job: return .failure(.leaseLost)
        case .callInternal(let call): return .success(.output(call.input))
        case .readStream: return .failure(ActorError(.streamNotFound, "the actor has no streams"))
        case .http: return .failure(ActorError(.routeNotFound, "the kind does not implement onRequest"))
        case .history, .read:
            guard state.counters[address] != nil else { return .failure(.notFound(address)) }
            return .success(.document(Payload("{\"entries\":[]}")))
        case .destroy, .delete:
            return state.counters.removeValue(forKey: address) == nil
                ? .failure(.notFound(address)) : .success(.destroyed)
        case .action("hold", _): return nil
        case .steer(let steering):
            guard state.counters[address] != nil else { return .failure(.notFound(address)) }
            let outcome = SteeringOutcome(
                changed: true, detail: "\(steering.by) has given the command \(steering.name)")
            return .success(.output(outcome.document))
        case .database(let request):
            guard state.counters[address] != nil else { return .failure(.notFound(address)) }
            let (name, document) = (request.command.rawValue, request.document.text)
            return .success(.output(Payload(#"{"asked":"\#(name)","with":\#(document)}"#)))
        case .action(let name, let input): return runAction(name, input, address, &state)
        case .send(let queue, _, _):
            guard queue == "requests" else {
                return .failure(.queueUnknown(queue, kind: address.kind, known: ["requests"]))
            }
            return .success(.accepted(UInt64(state.executionCount + 1)))
        case .request(let queue, let body, let timeoutMillis, _):
            guard queue == "requests" else {
                return .failure(.queueUnknown(queue, kind: address.kind, known: ["requests"]))
            }
            // Complete a request with the body "now" immediately. Other requests wait for `completePending`,
            // unless their timeout is 0.
            if body.text == "\"now\"" { return .success(.completed(body)) }
            return timeoutMillis == 0 ? .success(.timedOut) : nil
        }
    }

    private static func runAction(
        _ name: String, _ input: Payload, _ address: ActorAddress, _ state: inout State
    ) -> Result<ActorReply, ActorError> {
        switch name {
        case "increment":
            guard let amount = Int(input.text) else {
                return .failure(.validation("not a whole number", field: "input"))
            }
            let count = state.counters[address, default: 0] + amount
            state.counters[address] = count
            return .success(.output(Payload("\(count)")))
        case "count": return .success(.output(Payload("\(state.counters[address, default: 0])")))
        case "large": return .success(.output(largeOutput))
        case "echo": return .success(.output(input))
        case "fail":
            return .failure(ActorError("out_of_paint", "no \"paint\" left", metadata: ["colour": "blue"]))
        case "crash": return .failure(.internalError)
        default: return .failure(.actionNotFound(name, kind: address.kind, known: ["increment", "count"]))
        }
    }

    /// A JSON string of 64 KiB, which the `large` action returns.
    private static let largeOutput = Payload("\"" + String(repeating: "x", count: 64 << 10) + "\"")

    package func abandon(_ token: RequestToken) {
        guard state.withLock({ $0.subscriptions.removeValue(forKey: token) }) == nil else {
            return record(.unsubscribed(token))
        }
        let held = state.withLock { $0.pendingReplies.removeValue(forKey: token) }
        held?(.success(.timedOut))
        record(.abandoned(token))
    }

    package func events(of kind: ActorKind) throws(ActorError) -> [String] {
        guard kind.name == "counter" else { throw .kindNotFound(kind.name, known: kinds) }
        return ["changed"]
    }

    private func subscribe(_ request: ActorRequest, _ reply: @escaping Reply) -> RequestToken {
        let id = state.withLock { state in
            let id = RequestToken(rawValue: state.nextToken)
            state.nextToken += 1
            state.startPositions.append(request.stream?.attach { _ in }.position)
            state.subscriptions[id] = (request, reply)
            return id
        }
        record(.subscribed(id))
        return id
    }

    package func status() async -> Payload { Payload(#"{"status":"ok","kinds":["counter"]}"#) }

    package func list(kind: String?, after: ActorAddress?, limit: Int) async throws(ActorError) -> Payload {
        if let kind, kind != "counter" { throw .kindNotFound(kind, known: kinds) }
        let addresses = state.withLock { $0.counters.keys.sorted() }
        let page = addresses.filter { address in after.map { $0 < address } ?? true }.prefix(limit)
        var list = ActorPage()
        list.actors = page.map { ($0, .object($0.members)) }
        return list.document
    }
}

extension FakeActorService: ActorSearching {
    package var attributeSchemas: [String: AttributeSchema] { [:] }

    /// Finds no actors.
    package func search(_ search: ActorSearch) -> SearchResult { SearchResult(merging: [], for: search) }
}

extension RequestIdentity {
    /// The request identity with `acknowledged` set to 0. Deduplication uses it as the key, because a retry
    /// may carry a higher `acknowledged` value than the original request.
    fileprivate var withoutAcknowledgement: RequestIdentity {
        guard case .session(let session, let sequence, _) = self else { return self }
        return .session(session, sequence: sequence, acknowledged: 0)
    }
}
