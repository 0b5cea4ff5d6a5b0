import Apus
import ApusBase
import ApusGateway
import ApusRuntime
import Synchronization

extension GatewayConfiguration {
    /// Returns a copy that also serves the OpenAPI document and the client types of these kinds.
    func withAPIDocuments(of kinds: [any ActorKindDefinition]) -> GatewayConfiguration {
        // The task that infers the kinds' types starts on first use, and its result is reused.
        let inference: Mutex<Task<[DeclaredKind], Never>?> = Mutex(nil)
        @Sendable func declared() async -> [DeclaredKind] {
            await inference.withLock { stored in
                let task: Task<[DeclaredKind], Never> = stored ?? Task { await KindReader.read(kinds) }
                stored = task
                return task
            }.value
        }
        let text: String = "text/plain; charset=utf-8"
        var configuration = self
        configuration.documents = [
            "/api/openapi.json": .init(type: "application/json") { OpenAPIText.write(await declared()) },
            "/api/actors.d.ts": .init(type: text) { Array(TypeScriptText.render(await declared()).utf8) },
            "/api/actors.py": .init(type: text) { Array(PythonText.render(await declared()).utf8) },
            "/api/actors.swift": .init(type: text) { Array(SwiftText.render(await declared()).utf8) },
        ]
        return configuration
    }
}
