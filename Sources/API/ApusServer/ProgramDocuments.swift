import Apus
import ApusBase
import ApusGateway
import ApusRuntime
import Synchronization

extension GatewayConfiguration {
    /// Returns a copy that also serves the OpenAPI document and TypeScript types of these kinds.
    func withAPIDocuments(of kinds: [any ActorKindDefinition]) -> GatewayConfiguration {
        var configuration = self
        configuration.documents = ProgramDocuments.all(of: kinds)
        return configuration
    }
}

/// Generates the OpenAPI document and the TypeScript declarations of a node's actors.
private final class ProgramDocuments: Sendable {
    private let kinds: [any ActorKindDefinition]
    /// The task that infers the kinds' types. It starts on first use, and its result is reused.
    private let declarationsTask = Mutex<Task<[DeclaredKind], Never>?>(nil)

    private init(_ kinds: [any ActorKindDefinition]) { self.kinds = kinds }

    static func all(of kinds: [any ActorKindDefinition]) -> [String: GatewayDocument] {
        let program = ProgramDocuments(kinds)
        return [
            "/api/openapi.json": GatewayDocument(type: "application/json") {
                OpenAPIText.write(await program.declaredKinds())
            },
            "/api/actors.d.ts": GatewayDocument(type: "text/plain; charset=utf-8") {
                Array(TypeScriptText.render(await program.declaredKinds()).utf8)
            },
        ]
    }

    private func declaredKinds() async -> [DeclaredKind] {
        let task = declarationsTask.withLock { declarationsTask in
            if let declarationsTask { return declarationsTask }
            let task = Task { [kinds] in await KindReader.read(kinds) }
            declarationsTask = task
            return task
        }
        return await task.value
    }
}
