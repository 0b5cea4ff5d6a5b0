import ApusModels
import Foundation
import Testing

@Suite("Derived schemas")
struct SchemaTests {
    private enum Priority: String, Codable { case low, high = "HIGH" }
    private enum Level: Int, Codable { case low = 10, high = 20 }
    private indirect enum Term: Codable { case sum(left: Term, right: Term), number(value: Int), zero }

    private struct Job: SchemaDescribed {
        static let fieldDescriptions: [String: String] = ["level": "How much"]
        var term: Term?, priority: Priority, level: Level?, due: Date?
    }

    private class Payment: Codable {
        let iban: String, cents: Int

        required init(from decoder: any Decoder) throws {
            let fields = try decoder.container(keyedBy: CodingKeys.self)
            iban = try fields.decode(String.self, forKey: .iban)
            guard iban.hasPrefix("DE") else { throw SchemaMismatch("not an IBAN") }
            cents = try fields.decode(Int.self, forKey: .cents)
        }
    }

    private final class DescribedPayment: Payment, SchemaDescribed {
        static let schemaExample: RawJSON = ["iban": "DE1", "cents": 1]
    }

    @Test("A schema has the cases of enumerations, recursion and descriptions")
    func derivedSchemaIsExact() {
        let schema = TypedSchema(Job.self)
        let fields = schema.json["properties"]
        #expect(schema.problem == nil)
        #expect(fields?["priority"]?["enum"]?.description == #"["low","HIGH"]"#)
        #expect(
            fields?["level"]?.description == #"{"type":"integer","enum":[10,20],"description":"How much"}"#)
        let cases = fields?["term"]?["anyOf"]?.elements ?? []
        #expect(cases.map { $0["required"]?.elements?.first?.string } == ["sum", "number", "zero"])
        #expect(
            cases.first?["properties"]?["sum"]?["properties"]?["right"]?["$ref"]?.string == "#/$defs/type1")
        #expect(schema.json["$defs"]?["type1"] == fields?["term"])
    }

    @Test("A type that validates its fields needs an example")
    func validatingTypeNeedsExample() {
        #expect(TypedSchema([Payment].self).problem?.contains("schemaExample") == true)
        let schema = TypedSchema(DescribedPayment.self)
        #expect(schema.problem == nil)
        #expect(schema.json["required"]?.description == #"["iban","cents"]"#)
    }

    @Test("Arguments that decoding would ignore or misread are rejected with their cause")
    func misreadArgumentsAreRejected() throws {
        let schema = TypedSchema(Job.self)
        try schema.validate(#"{"priority":"low","due":null,"term":{"number":{"value":1}}}"#)
        for (member, cause) in [
            (#""\u0070riority":"HIGH""#, "repeated"), (#""Level":10"#, "no field"),
            (#""level":5"#, "[10,20]"), (#""due":1800000000"#, "RFC 3339"),
        ] {
            let error = #expect(throws: SchemaMismatch.self) {
                try schema.validate(#"{"priority":"low",\#(member)}"#)
            }
            #expect(error?.description.contains(cause) == true)
        }
        #expect(try TypedSchema(Job?.self).decode(#"{"priority":"low"}"#)?.priority == .low)
    }
}
