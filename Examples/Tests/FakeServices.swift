import Apus
import Synchronization

@testable import ApusExampleActors

/// Records the calls of the example actors and responds immediately. Like a real service, it applies a
/// repeated request only once.
final class FakeServices: Sendable {
    private struct Call: Equatable {
        let path: String
        let idempotencyKey: String?
    }

    private let calls = Mutex<[Call]>([])

    /// The paths that were called, in order.
    var paths: [String] { calls.withLock { $0.map(\.path) } }

    /// The example actors, connected to these services.
    var actors: ExampleRegistry {
        ExampleRegistry(
            services: Services(send: { path, body in
                let call = Call(path: path, idempotencyKey: StepAttempt.current?.idempotencyKey)
                self.calls.withLock { if !$0.contains(call) { $0.append(call) } }
                return Services.Response(id: "id-1", text: body["prompt"].map { "A reply to \($0)" })
            }), day: .seconds(86_400))
    }
}
