import Apus
import Foundation
import Testing

@testable import WorkflowTrials

@Suite("Fields added to stored types")
struct AddedFieldTests {
    @Test("A20: missing state fields get their defaults, also when nested, but dictionary entries do not")
    func missingStateFieldsGetDefaults() async throws {
        let seen = try await WorkflowHarness { _ in Earlier.Program { _ in } }.run { node in
            _ = try await node.call("order", "a", "add", "4")
            try node.deploy(Later.Program { _ in })
            _ = try await node.call("order", "a", "add", "1")
            return try await node.describe("order", "a").state
        }
        #expect(
            seen.observation == """
                {"address":{"city":"Bern","country":"CH"},"count":5,\
                "lines":[{"name":"tea","notes":["none"]}],"notes":["new"],"prices":{}}
                """)
    }

    @Test("W2: missing fields of step results, loop states and messages get their defaults")
    func recordedValuesGetDefaults() async throws {
        let (seen, _) = try await WorkflowHarness { _ in
            Earlier.Program { workflow in
                _ = try await workflow.step("charge") { Earlier.Receipt() }
                _ = try await workflow.loop("rounds", state: Earlier.Receipt(total: 1)) { loop, receipt in
                    if receipt.total == 2 { _ = try await loop.next("wait", from: \.jobs) }
                    receipt.total += 1
                    return receipt.total == 3 ? .done(receipt) : .again
                }
            }
        }.run { node in
            try await node.create("order", "a")
            _ = try await node.settle("order", "a")
            let notes = EffectLog()
            try node.deploy(
                Later.Program { workflow in
                    let charged = try await workflow.step("charge") { Later.Receipt() }
                    notes.record("\(charged.total) \(charged.currency)")
                    let last = try await workflow.loop("rounds", state: Later.Receipt(total: 1)) {
                        loop, receipt in
                        if receipt.total == 2 {
                            notes.record("\(receipt.total) \(receipt.currency)")
                            let line = try await loop.next("wait", from: \.jobs).body
                            notes.record("\(line.name) \(line.notes)")
                        }
                        receipt.total += 1
                        return receipt.total == 3 ? .done(receipt) : .again
                    }
                    notes.record("\(last.total) \(last.currency)")
                })
            try await node.send("order", "a", "jobs", #"{"name":"tea"}"#)
            let found = try await node.settle("order", "a")
            return [found.status] + notes.distinctNames
        }
        #expect(seen == ["completed", "7 CHF", "2 CHF", #"tea ["none"]"#, "3 CHF"])
    }

    struct Inner: Codable, Equatable { var id: Int }
    struct AllFieldTypes: Defaulted, Equatable {
        var number = 1
        var text = "a"
        var date = Date(timeIntervalSinceReferenceDate: 5)
        var data = Data([1, 2])
        var link = URL(string: "https://example.org/a")
        var amount = Decimal(string: "1.25") ?? 0
        var perhaps: Int?
        var list = [[1], [2, 3]]
        var table = [1: "one"]
        var set: Set<Int> = [4]
        var choice = Choice.some(text: "x", 2)
        var word = Word.second
        var small: UInt8 = 9
        var ratio: Float = 0.5
        var added = "added"

        enum Word: String, Codable { case first, second }
        enum Choice: Codable, Equatable { case none, some(text: String, Int) }
    }

    @Test("A20: stored fields of every type decode normally, and only missing fields get defaults")
    func onlyMissingFieldsGetDefaults() throws {
        var value = AllFieldTypes()
        value.number = 2
        value.perhaps = 3
        value.choice = .none
        value.word = .first
        value.link = nil
        value.table = [:]
        let whole = try PayloadCoding.encode(value)
        var json = try #require(try JSONSerialization.jsonObject(with: Data(whole)) as? [String: Any])
        for name in json.keys.sorted() {
            var lacking = json
            lacking[name] = nil
            let bytes = Array(try JSONSerialization.data(withJSONObject: lacking))
            let read = try PayloadCoding.decode(AllFieldTypes.self, from: bytes)
            #expect(String(describing: read) != "" && read.added == "added")
            let same = Array(try JSONSerialization.data(withJSONObject: lacking))
            #expect(same.count < whole.count)
            if name != "number" { #expect(read.number == 2) }
            if name != "choice" { #expect(read.choice == .none) }
            if name != "perhaps" { #expect(read.perhaps == 3) }
        }
        json["added"] = nil
        let bytes = Array(try JSONSerialization.data(withJSONObject: json))
        #expect(try PayloadCoding.decode(AllFieldTypes.self, from: bytes) == value)
        #expect(
            try PayloadCoding.decode(AllFieldTypes.self, from: Array("{}".utf8)) == expectedForEmptyObject)
    }

    /// The value that `{}` decodes to. `link` is nil despite its default, because the encoder omits nil
    /// values and a missing optional therefore means nil.
    private var expectedForEmptyObject: AllFieldTypes {
        var value = AllFieldTypes()
        value.link = nil
        return value
    }

    struct Strict: Codable, Sendable {
        var id: Int
        var notes: [String] = []
    }
    struct Holder: Defaulted {
        var entries: [Strict] = []
        var byName: [String: Strict] = ["a": Strict(id: 5)]
    }

    @Test(
        "A15: a missing field without a known default causes an error that names it",
        arguments: [
            (#"{"entries":[{"id":1}],"byName":{}}"#, "entries.[0].notes"),
            (#"{"entries":[{"id":1}]}"#, "entries.[0].notes"),
            (#"{"byName":{"a":{"notes":[]}}}"#, "byName.a.id"),
        ])
    func errorNamesMissingField(json: String, field: String) throws {
        let error = #expect(throws: ActorError.self) {
            _ = try PayloadCoding.decodeInput(Holder.self, from: Array(json.utf8))
        }
        #expect(error?.metadata["field"] == field)
    }
}
