import ApusBase
import ApusTransport
import NIOHTTP1
import Synchronization

/// One planned request. It is sent with an idempotency key, so retries are safe.
struct Ask: Sendable {
    enum Purpose: Hashable, Sendable {
        case create
        case send
        case awaitRun
        /// Increments a counter, which returns its new value.
        case count(String)
    }

    var purpose: Purpose
    var method: HTTPMethod
    var path: String
    var body: String
    /// The position in the sending order, from 0 to 1.
    var moment: Double
    var idempotencyKey: String = ""

    /// The path of the request's actor, as `/actors/KIND/KEY`.
    var actorPath: String {
        "/" + path.trimmingPrefix("/v2").split(separator: "/").prefix(3).joined(separator: "/")
    }

    /// Requests that wait for the results of orders which are decided only after the kill.
    static func awaitingOrders(in plan: Plan) -> [Ask] {
        stride(from: 1, to: 2 * plan.awaitedOrders, by: 2).map {
            Ask(
                purpose: .awaitRun, method: .POST, path: "/v2/actors/order/o-\($0)/await", body: "", moment: 0
            )
        }
    }

    /// All other requests, in sending order.
    static func all(in plan: Plan) -> [Ask] {
        var asks: [Ask] = []
        func spread(_ index: Int, of count: Int, from: Double, to: Double) -> Double {
            from + (to - from) * Double(index) / Double(count)
        }
        for (kind, keys) in plan.finite {
            // Email drips start early, because they take the longest.
            let end = kind == "emailDrip" ? 0.3 : 0.7
            for (index, key) in keys.enumerated() {
                let moment = spread(index, of: keys.count, from: 0, to: end)
                asks.append(
                    Ask(
                        purpose: .create, method: .PUT, path: "/actors/\(kind)/\(key)", body: "",
                        moment: moment))
            }
        }
        for order in 1...plan.orders {
            // Half of the orders are decided quickly. The others wait until after the crash.
            let moment = spread(order, of: plan.orders, from: 0, to: 0.7) + 0.1
            asks.append(
                send(
                    "order/o-\(order)", "approval", #"{"approved":\#(Plan.isApproved(order))}"#,
                    at: order % 2 == 0 ? moment : max(moment, 0.75)))
        }
        for index in 0..<Plan.changesOfCounter * plan.counters {
            let counter = "c-\(index % plan.counters + 1)"
            let moment = spread(index, of: Plan.changesOfCounter * plan.counters, from: 0, to: 1)
            asks.append(
                Ask(
                    purpose: .count(counter), method: .POST,
                    path: "/actors/counter/\(counter)/actions/increment",
                    body: "1", moment: moment))
            asks.append(
                Ask(
                    purpose: .count(counter), method: .POST,
                    path: "/actors/counter/\(counter)/queues/requests",
                    body: #"{"body":{"delta":1},"wait":true}"#, moment: moment))
        }
        for worker in 1...plan.workers {
            for job in 1...Plan.jobsOfWorker {
                let moment = spread(job, of: Plan.jobsOfWorker + 1, from: 0, to: 0.8)
                asks.append(
                    send("worker/w-\(worker)", "tasks", #"{"url":"\#(Plan.job(worker, job))"}"#, at: moment))
            }
        }
        for agent in 1...plan.agents {
            for prompt in 1...Plan.promptsOfAgent {
                let moment = spread(prompt, of: Plan.promptsOfAgent + 1, from: 0, to: 0.9)
                asks.append(
                    send(
                        "agent/a-\(agent)", "prompts", #"{"content":"\#(Plan.prompt(agent, prompt))"}"#,
                        at: moment))
            }
        }
        for index in asks.indices { asks[index].idempotencyKey = "demo-\(index)" }
        return asks.sorted { $0.moment < $1.moment }
    }

    private static func send(_ actor: String, _ queue: String, _ message: String, at moment: Double) -> Ask {
        Ask(
            purpose: .send, method: .POST, path: "/actors/\(actor)/queues/\(queue)",
            body: #"{"body":\#(message)}"#,
            moment: moment)
    }
}

/// Thread-safe statistics of acknowledged and pending requests.
final class Ledger: Sendable {
    struct TrafficCounts: Sendable {
        var acknowledged = 0
        /// The number of requests whose connection closed before the response arrived.
        var interrupted = 0
        /// The values that each counter returned.
        var counts: [String: [Int]] = [:]
        /// Paths of actors whose creation was acknowledged.
        var created: Set<String> = []
        /// Paths of actors that acknowledged any request.
        var started: Set<String> = []
        var rejections: [String] = []
    }

    private let totals = Mutex(TrafficCounts())

    var now: TrafficCounts { totals.withLock { $0 } }

    func change<Value: Sendable>(_ body: (inout TrafficCounts) -> Value) -> Value {
        totals.withLock { body(&$0) }
    }
}

/// Sends the requests, and retries each with the same idempotency key until it gets a final response.
struct Traffic: Sendable {
    /// Bounds the load, so that the demo sends only as fast as the node responds.
    static let requestsInFlightMax: Int = 32

    /// The nodes. A retry goes to the next one.
    let callers: [HTTPCaller]
    let ledger: Ledger
    /// Called after each acknowledgement, with the total number so far.
    let onAcknowledged: @Sendable (Int) -> Void

    /// Sends each request to the node at `entry` first, or spreads the requests if it is `nil`.
    @concurrent
    func run(_ asks: ArraySlice<Ask>, through entry: Int?) async {
        await withTaskGroup(of: Void.self) { group in
            for (index, ask) in asks.enumerated() {
                if index >= Self.requestsInFlightMax { await group.next() }
                group.addTask { await perform(ask, through: entry ?? index) }
            }
        }
    }

    private func perform(_ ask: Ask, through entry: Int) async {
        let headers: [(String, String)] =
            ask.purpose == .awaitRun ? [] : [("Idempotency-Key", ask.idempotencyKey)]
        var position = entry
        while !Task.isCancelled {
            let caller = callers[position % callers.count]
            position += 1
            do {
                let reply: HTTPReply = try await caller.send(
                    ask.method, ask.path, headers: headers, body: Array(ask.body.utf8), timeout: .seconds(600)
                )
                if !reply.isTransient { return record(reply, to: ask) }
            } catch {
                if case .brokenOff = error { ledger.change { $0.interrupted += 1 } }
            }
            try? await Task.sleep(for: .milliseconds(100))
        }
    }

    private func record(_ reply: HTTPReply, to ask: Ask) {
        let json: JSONValue? = try? JSONValue(reply.body)
        guard reply.isSuccess else {
            let text: String = String(decoding: reply.body, as: UTF8.self)
            return ledger.change { $0.rejections.append("\(ask.path): \(text)") }
        }
        let acknowledged: Int = ledger.change { totals in
            switch ask.purpose {
            case .create: totals.created.insert(ask.path)
            case .send, .awaitRun: break
            case .count(let counter):
                // The audit reports a response without a value as a lost count.
                let value: Int? = json?["output"]?.integer ?? json?["response"]?["count"]?.integer
                totals.counts[counter, default: []].append(value ?? 0)
            }
            totals.started.insert(ask.actorPath)
            totals.acknowledged += 1
            return totals.acknowledged
        }
        onAcknowledged(acknowledged)
    }
}
