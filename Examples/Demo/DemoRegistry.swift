import Apus
import ApusTransport
import Foundation
import NIOHTTP1

/// The actors of the demo's node.
struct DemoRegistry: Registry {
    let onboarding: Onboarding
    let order: Order
    let counter = Counter()
    let worker: Worker
    let emailDrip: EmailDrip
    let migration: Migration
    let auction: Auction
    let checkout: Checkout
    let agent: DemoAgent
    let orderProcessor: OrderProcessor

    init() {
        let services = Services(send: { path, body in try await Self.post(path, body) })
        onboarding = Onboarding(services: services)
        order = Order(services: services)
        worker = Worker(services: services)
        emailDrip = EmailDrip(services: services, day: .exampleDay)
        migration = Migration(services: services)
        auction = Auction(services: services, day: .exampleDay)
        checkout = Checkout(services: services)
        agent = DemoAgent(services: services)
        orderProcessor = OrderProcessor(services: services)
    }

    private static let mockServices: NodeAddress? = NodeAddress(Services.defaultURL)

    /// Calls the mock services with the step's idempotency key, as `ApusHTTP` does. The body also names the
    /// process and the start time, from which the audit determines why a call was repeated.
    private static func post(_ path: String, _ body: [String: String]) async throws -> Services.Response {
        guard let mockServices else { throw Unretryable("APUS_OUTSIDE_URL must be http://HOST:PORT") }
        guard path.hasPrefix("/") else { throw Unretryable("\(path) is not a path of the mock services") }
        let headers: [(String, String)] =
            StepAttempt.current.map { [("Idempotency-Key", $0.idempotencyKey)] } ?? []
        var body: [String: String] = body
        body["node"] = "\(getpid())"
        body["startedAt"] = "\(Int(Date().timeIntervalSince1970))"
        let reply = try await HTTPCaller(mockServices).send(
            .POST, path, headers: headers, body: Array(JSONEncoder().encode(body)), timeout: .seconds(60))
        guard reply.isSuccess else { throw StageFailure(description: "\(path) returned \(reply.status)") }
        return try JSONDecoder().decode(Services.Response.self, from: Data(reply.body))
    }
}
