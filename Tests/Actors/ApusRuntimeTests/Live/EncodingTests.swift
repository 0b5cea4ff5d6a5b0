import ApusBase
import ApusProtocol
import Foundation
import TestTiers
import Testing

@testable import Apus

private struct Line: Encodable {
    enum Mood: String, Encodable { case calm, loud }
    var isDone = false
    var text = ""
    var mood = Mood.calm
    var weight = 0.0
    var small: Int8?
    var at = Date(timeIntervalSinceReferenceDate: 0)
    var below: [Line] = []
}

private enum Shape: Encodable { case dot, named(String, size: Float) }

private struct Book: Encodable {
    var lines: [Line] = []
    var byName: [String: Line] = [:]
    var words: Set<String> = []
    var numbers: [Int?] = []
    var byNumber: [Int: Shape] = [:]
    var others = AssortedValues()

    struct AssortedValues: Encodable {
        var url = URL(string: "https://example.org/a?b"), data = Data([255, 255, 1]), id = UUID()
        var price = Decimal(string: "-1.50"), most = UInt64.max, wide = Int128.min,
            pause = Duration.seconds(1.5)
        var doubles = [0, -0.0, 1e15, 1e16, 1e-7, 100]
    }
}

private struct Custom: Encodable {
    enum Key: CodingKey { case a, b }
    var body: (inout KeyedEncodingContainer<Key>) throws -> Void

    func encode(to encoder: any Encoder) throws {
        var container = encoder.container(keyedBy: Key.self)
        try body(&container)
    }
}

private struct Boxed: Encodable {
    final class Box { var count = 0 }
    let box = Box()
    func encode(to encoder: any Encoder) throws { try box.count.encode(to: encoder) }
}

private struct EncodeCountingValue: Encodable {
    @TaskLocal static var confirm: Confirmation?
    var isSet = true
    var text: String

    func encode(to encoder: any Encoder) throws {
        Self.confirm?()
        try text.encode(to: encoder)
    }
}

@Suite("Encoding of user values")
struct EncodingTests {
    #if SYSTEM_TIER
    @Test("A20: the output always matches Foundation's", .systemTier, arguments: 1...4 as ClosedRange<UInt64>)
    func outputMatchesFoundation(seed: UInt64) throws {
        var random = SplitMix64(seed: seed)
        func below(_ count: Int) -> Int { Int.random(in: 0..<max(1, count), using: &random) }
        func text(_ more: String = "") -> String {
            let letters = Array("aB/\"\\ !]é\u{FFFD}😀\u{7F}10" + more)
            return String((0..<below(below(2) == 0 ? 3 : 30)).map { _ in letters[below(letters.count)] })
        }
        func line() -> Line {
            Line(
                isDone: below(2) == 0, text: text("\n\t\r\0\u{8}\u{C}\u{1F}"), weight: Double(below(99)) / 8,
                small: below(2) == 0 ? nil : -3,
                at: Date(timeIntervalSinceReferenceDate: Double(below(999)) / 4))
        }
        var book = Book(lines: (0..<40).map { _ in line() })
        var memory = EncodedCollections() as EncodedCollections?
        for _ in 0..<150 {
            for _ in 0...below(8) {
                let place = below(book.lines.count)
                switch below(12) {
                case 0: book.lines.insert(line(), at: place)
                case 1 where book.lines.count > 14: book.lines.remove(at: place)
                case 2: book.lines[place].text.append("x")
                case 3: book.lines[place].below.append(line())
                case 4: book.lines[place].isDone.toggle()
                case 5: book.lines.swapAt(0, place)
                case 6, 7: book.byName[text()] = below(4) == 0 ? nil : line()
                case 8: book.byName[book.byName.keys.max() ?? ""]?.weight += 1
                case 9: book.words.insert(text())
                case 10: book.numbers.insert(below(3) == 0 ? nil : below(3), at: below(book.numbers.count))
                default: book.byNumber[below(20)] = below(2) == 0 ? .dot : .named(text(), size: 0.1)
                }
            }
            let direct = try #require(JSONOutput.encode(book, capacity: 0, &memory))
            let isSame = try direct == PayloadCoding.encodeWithFoundation(book)
            try #require(isSame, "\(String(decoding: direct, as: UTF8.self))")
        }
    }
    #endif

    @Test("Unusual uses of containers produce the same bytes as Foundation")
    func unusualUsesOfContainersGiveFoundationsBytes() throws {
        let values = [
            Custom { for number in 1...2 { try $0.encode(number, forKey: .a) } },
            Custom { try? $0.encode(Custom { _ in throw CancellationError() }, forKey: .a) },
            Custom { try 1.encode(to: $0.superEncoder()) },
            Custom { try $0.encode(["\n": 1, "a": 2], forKey: .a) },
            Custom {
                try $0.encode(Custom { try $0.encode($0.codingPath[0].stringValue, forKey: .a) }, forKey: .b)
            },
            Custom { outer in
                var inner = outer.nestedUnkeyedContainer(forKey: .b)
                while inner.count < 2 { try inner.encodeNil() }
                try outer.encode(1, forKey: .a)
                try inner.encode(2)
            },
        ]
        for value in values {
            #expect(try PayloadCoding.encode(value) == PayloadCoding.encodeWithFoundation(value))
        }
    }

    @Test("A20: values that can be mutated through a reference are always encoded again")
    func referenceValuesAreReencoded() throws {
        let unfit: [Any.Type] = [
            Boxed.self, [String: [Boxed?]].self, Shape.self, Custom.self, (any Encodable).self,
            UnsafeMutablePointer<Int>.self, TimeZone.self, DateComponents.self, ArraySlice<Int>.self,
            (() -> Int).self, AttributedString.self, Unmanaged<Boxed.Box>.self,
        ]
        for type in unfit { #expect(ValueLayout.of(type) == nil, "\(type)") }
        let boxes = (0..<20).map { _ in Boxed() }
        var memory: EncodedCollections? = EncodedCollections()
        let before = try #require(try PayloadCoding.encode(boxes, previous: [], &memory))
        boxes[7].box.count = 1
        #expect(try PayloadCoding.encode(boxes, previous: before, &memory) != nil)
    }

    // Only Linux provides the layout of structs.
    #if os(Linux)
    @Test("Only changed elements are encoded again")
    func onlyChangedElementsAreEncodedAgain() async throws {
        #expect(ValueLayout.of(Line.self) != nil && ValueLayout.of(Book.AssortedValues.self) != nil)
        var lines = (0..<500).map { EncodeCountingValue(text: "a text that lies on the heap, \($0)") }
        var memory: EncodedCollections? = EncodedCollections()
        _ = try PayloadCoding.encode(lines, previous: [], &memory)
        lines.removeFirst()
        lines[200].text += "!"
        lines.append(EncodeCountingValue(text: "new"))
        try await confirmation(expectedCount: 2) { confirm in
            _ = try EncodeCountingValue.$confirm.withValue(confirm) {
                try PayloadCoding.encode(lines, previous: [], &memory)
            }
        }
    }
    #endif
}
