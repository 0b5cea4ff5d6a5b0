import Synchronization

@testable import ApusExampleActors

/// Records the calls of the example actors and responds immediately.
final class FakeServices: Sendable {
    private let calls = Mutex<[String]>([])

    /// The paths that were called, in order.
    var paths: [String] { calls.withLock { $0 } }

    /// The example actors, connected to these services.
    var actors: ExampleRegistry {
        ExampleRegistry(
            services: Services(send: { path, body in
                self.calls.withLock { $0.append(path) }
                return Services.Response(id: "id-1", text: body["prompt"].map { "A reply to \($0)" })
            }), day: .seconds(86_400))
    }
}
