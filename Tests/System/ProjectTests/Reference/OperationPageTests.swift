import ApusBase
import ApusProtocol
import Testing

@Suite("The operations page matches the code")
struct OperationPageTests {
    @Test("Every operation is listed")
    func everyOperationIsListed() throws {
        let frames: [OperationDefinition: String] = [.getOrCreate: "`create`", .request: ""]
        let rows: [[String]] = OperationDefinition.all.map { operation in
            let name = OperationDefinition.reserved.contains(operation) ? operation.action : operation.name
            let route = operation.route.map { "`\($0.method)\($0.target.isEmpty ? "" : " ")\($0.target)`" }
            return [
                operation.summary,
                route ?? "", frames[operation] ?? "`\(name)`", operation.example.map { "`\($0)`" } ?? "",
                "`\(operation.scope.names.joined())`",
                operation.activation == .creates ? "Creates" : operation.activation == .wakes ? "Loads" : "",
                operation.idempotency == .needsIdentity ? "With a key" : "Yes",
            ]
        }
        let header = ["Operation", "HTTP", "WebSocket", "Example input", "Scope", "Actor", "Safe to retry"]
        try ReferencePage("operations").expect(section: "operations", toBe: ReferencePage.table(header, rows))
    }
}
