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
        func source(
            comment: String, _ render: @escaping @Sendable ([DeclaredKind]) -> String
        ) -> GatewayDocument {
            GatewayDocument(type: "text/plain; charset=utf-8") {
                let kinds = await declared()
                return Array((render(kinds) + TypeWarnings(kinds).comments(startingWith: comment)).utf8)
            }
        }
        var documents: [String: GatewayDocument] = [
            "/api/openapi.json": .init(type: "application/json") { OpenAPIText.write(await declared()) }
        ]
        for (stem, style) in [("/api/actors", EnumStyle.closed), ("/api/actors.open", .open)] {
            documents[stem + ".d.ts"] = source(comment: "//") { TypeScriptText.render($0, enums: style) }
            documents[stem + ".py"] = source(comment: "#") { PythonText.render($0, enums: style) }
            documents[stem + ".swift"] = source(comment: "//") { SwiftText.render($0, enums: style) }
        }
        var configuration = self
        configuration.documents = documents
        return configuration
    }
}
