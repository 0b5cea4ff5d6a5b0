import Apus
import ApusProtocol
import Foundation
import Testing

@Suite("Numbers that clients send as text")
struct NumberTextTests {
    private enum NumberOrText: Codable, Equatable {
        case number(Decimal)
        case text(String)

        init(from decoder: any Decoder) throws {
            let container = try decoder.singleValueContainer()
            self =
                try (try? container.decode(Decimal.self)).map(Self.number)
                ?? .text(container.decode(String.self))
        }
    }

    private struct Line: Codable, Equatable {
        var price: Decimal
        var counts: [String: [Int]]?
        var code: NumberOrText?
        var lines: [Line]?
    }

    private func input<Value: Decodable>(_ type: Value.Type, _ json: String) throws -> Value {
        try PayloadCoding.decodeInput(type, from: Array(json.utf8))
    }

    @Test("The text of a number has the value of that number")
    func textEqualsNumber() throws {
        for digits in ["0", "-7", "19.90", "0.001", "1.2345678901234567890123456789012345678"] {
            for number in [digits] + (-40...40).map({ "\(digits)E\($0)" }) {
                #expect(try input(Decimal.self, "\"\(number)\"") == input(Decimal.self, number))
                #expect(try input([Double].self, "[\"\(number)\"]") == [Double(number)])
            }
        }
    }

    @Test(
        "Text that is not an exact number is rejected",
        arguments: [
            "", "-", "e", " 1", "007", "1,5", "1.", "1e", "NaN", "1e999", String(repeating: "7", count: 40),
        ])
    func otherTextIsRejected(text: String) {
        let error = #expect(throws: ActorError.self) { try input(Line.self, #"{"price":"\#(text)"}"#) }
        #expect(error?.metadata["field"] == "price")
    }

    @Test("Any number of values is converted, and a type that accepts text receives text")
    func onlyRequiredNumbersAreConverted() throws {
        let lines = (0..<300).map { #"{"price":"\#($0)","counts":{"k\#($0)":[1,"2.0"]},"code":"5"}"# }
        let order = try input(Line.self, #"{"price":1,"lines":[\#(lines.joined(separator: ","))]}"#)
        let expected = (0..<300).map {
            Line(price: Decimal($0), counts: ["k\($0)": [1, 2]], code: .text("5"))
        }
        #expect(order.lines == expected)
    }

    @Test("A deploy check accepts a stored message with a number's text, which a state must not have")
    func storedValues() {
        let json = Array(#"{"price":"19.90"}"#.utf8)
        #expect(DeployFinding.findings(in: json, as: Line.self, subject: "the message").isEmpty)
        #expect(throws: DecodingError.self) { try PayloadCoding.decode(Line.self, from: json) }
    }

    private struct Tolerant: Decodable {
        enum CodingKeys: CodingKey { case amount, tips }
        var amount: Decimal
        var tips: [Int] = []

        init(from decoder: any Decoder) throws {
            let container = try decoder.container(keyedBy: CodingKeys.self)
            amount = (try? container.decode(Decimal.self, forKey: .amount)) ?? 0
            guard var list = try? container.nestedUnkeyedContainer(forKey: .tips) else { return }
            while !list.isAtEnd {
                if let tip = try? list.decode(Int.self) {
                    tips.append(tip)
                } else {
                    _ = try list.decode(Skipped.self)
                }
            }
        }
    }

    private struct Skipped: Decodable { init(from decoder: any Decoder) {} }

    @Test("A decoder that ignores errors receives the number instead of using its default")
    func tolerantDecoderReceivesNumber() throws {
        let json = #"[{"amount":"19.90","tips":["1","none",2,"3"]},{"amount":"free"},{"amount":4}]"#
        let bookings = try input([Tolerant].self, json)
        #expect(bookings.map(\.amount) == [Decimal(string: "19.9"), 0, 4])
        #expect(bookings[0].tips == [1, 2, 3])
    }
}
