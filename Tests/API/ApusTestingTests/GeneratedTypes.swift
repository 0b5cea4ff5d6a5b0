import ApusBase
import Foundation

/// The source of random shapes, values and edits.
struct Generator {
    /// Whether generated objects code their `card`, as the newer release does.
    @TaskLocal static var isNewRelease = false

    var random: SplitMix64
    /// Whether every object has a unique `id`, and no edit moves an object.
    let isIdentified: Bool
    /// Whether new values may equal others. Edits add only distinct values, because nothing can distinguish
    /// an object from an equal replacement.
    var allowsTwins = true
    private var last = 100

    init(seed: UInt64, isIdentified: Bool = false) {
        random = SplitMix64(seed: seed)
        self.isIdentified = isIdentified
    }

    mutating func below(_ count: Int) -> Int { Int.random(in: 0..<count, using: &random) }
    mutating func number() -> Int { allowsTwins ? below(2) : unique() }
    mutating func unique() -> Int {
        last += 1
        return last
    }

    mutating func several<Value: Generated>() -> [Value] { (0..<1 + below(3)).map { _ in Value(&self) } }

    /// Composes a random Swift type.
    mutating func shape(depth: Int) -> any Generated.Type {
        guard depth > 0 else { return isIdentified || below(2) == 0 ? Entity<Int>.self : Plain<Int>.self }
        let inner = shape(depth: depth - 1)
        return wrap(inner)
    }

    private mutating func wrap<Inner: Generated>(_: Inner.Type) -> any Generated.Type {
        let identified: [any Generated.Type] = [
            Entity<Inner>.self, Entity<Inner>?.self, [Entity<Inner>].self, Set<Entity<Inner>>.self,
            [String: Inner].self, [Int: Inner].self, [UUID: Inner].self, [Region: Inner].self,
        ]
        let others: [any Generated.Type] = [
            Plain<Inner>.self, Plain<Inner>?.self, [Inner].self, Set<Inner>.self, Choice<Inner>.self,
            Counter<Inner>.self,
        ]
        let all = isIdentified ? identified : identified + others + others
        return all[below(all.count)]
    }
}

protocol Generated: Codable, Hashable, Sendable {
    init(_ generator: inout Generator)
    mutating func edit(_ generator: inout Generator)
    /// Returns each object's owner with the card that the equal object in `other` has.
    func cards(in other: Self) -> [(owner: Int, card: Int?)]
}

/// An object's true owner, and the property that only the newer release has. Neither affects equality.
struct Ownership: Hashable {
    var owner = 0
    var card: Int?

    static func == (_: Self, _: Self) -> Bool { true }
    func hash(into _: inout Hasher) {}
}

protocol Identity: Sendable { static var hasID: Bool { get } }
enum WithID: Identity { static let hasID = true }
enum WithoutID: Identity { static let hasID = false }
typealias Entity<Inner: Generated> = Owned<WithID, Inner>
typealias Plain<Inner: Generated> = Owned<WithoutID, Inner>

struct Owned<Kind: Identity, Inner: Generated>: Generated {
    private enum Key: CodingKey { case id, inner, count, card }

    var id: Int?
    var inner: Inner
    var count: Int
    var ownership = Ownership()

    init(_ generator: inout Generator) {
        if Kind.hasID { id = generator.isIdentified ? generator.unique() : generator.number() }
        inner = Inner(&generator)
        count = generator.number()
        ownership.owner = generator.unique()
    }

    init(from decoder: any Decoder) throws {
        let fields = try decoder.container(keyedBy: Key.self)
        if Kind.hasID { id = try fields.decode(Int.self, forKey: .id) }
        inner = try fields.decode(Inner.self, forKey: .inner)
        count = try fields.decode(Int.self, forKey: .count)
        if Generator.isNewRelease { ownership.card = try fields.decodeIfPresent(Int.self, forKey: .card) }
    }

    func encode(to encoder: any Encoder) throws {
        var fields = encoder.container(keyedBy: Key.self)
        try fields.encodeIfPresent(id, forKey: .id)
        try fields.encode(inner, forKey: .inner)
        try fields.encode(count, forKey: .count)
        if Generator.isNewRelease { try fields.encode(ownership.owner, forKey: .card) }
    }

    mutating func edit(_ generator: inout Generator) {
        if generator.below(4) == 0 { count = generator.unique() } else { inner.edit(&generator) }
    }

    func cards(in other: Self) -> [(owner: Int, card: Int?)] {
        [(ownership.owner, other.ownership.card)] + inner.cards(in: other.inner)
    }
}

enum Choice<Inner: Generated>: Generated {
    case one(Inner), two(first: Int, second: Inner), neither

    init(_ generator: inout Generator) {
        let choice = generator.below(5)
        self =
            choice == 0
            ? .neither : choice < 3 ? .one(Inner(&generator)) : .two(first: 1, second: Inner(&generator))
    }

    mutating func edit(_ generator: inout Generator) {
        guard case .one(var inner) = self, generator.below(3) > 0 else {
            self = Self(&generator)
            return
        }
        inner.edit(&generator)
        self = .one(inner)
    }

    func cards(in other: Self) -> [(owner: Int, card: Int?)] {
        switch (self, other) {
        case (.one(let own), .one(let other)), (.two(_, let own), .two(_, let other)): own.cards(in: other)
        default: []
        }
    }
}

/// Moves objects from a queue into a property.
struct Counter<Inner: Generated>: Generated {
    enum Mood: String, Codable { case calm, busy }
    enum Floor: Int, Codable { case ground = 10, top = 20 }

    var mood = Mood.busy
    var floor = Floor.top
    var current: Plain<Inner>?
    var waiting: [Plain<Inner>]

    init(_ generator: inout Generator) {
        current = Plain(&generator)
        waiting = generator.several()
    }

    mutating func edit(_ generator: inout Generator) {
        guard generator.below(2) == 0, let next = waiting.first, next != current else {
            return waiting.edit(&generator)
        }
        current = waiting.removeFirst()
    }

    func cards(in other: Self) -> [(owner: Int, card: Int?)] {
        current.cards(in: other.current) + waiting.cards(in: other.waiting)
    }
}

/// Uses a static method, because another initializer would change the meaning of `map(String.init)`.
protocol GeneratedScalar: Generated { static func numbered(_ number: Int) -> Self }

extension GeneratedScalar {
    init(_ generator: inout Generator) { self = .numbered(generator.number()) }
    mutating func edit(_ generator: inout Generator) { self = Self.numbered(generator.unique()) }
    func cards(in other: Self) -> [(owner: Int, card: Int?)] { [] }
}

extension Int: GeneratedScalar { static func numbered(_ number: Int) -> Int { number } }
extension String: GeneratedScalar {
    static func numbered(_ number: Int) -> String { number == 0 ? "id" : "key \(number)" }
}
extension UUID: GeneratedScalar {
    static func numbered(_ number: Int) -> UUID {
        UUID(uuid: (UInt8(number % 256), UInt8(number / 256), 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0))
    }
}

/// A key that contains a set, so that its encoding depends on hash order too.
struct Region: GeneratedScalar {
    var zones: Set<Int>
    static func numbered(_ number: Int) -> Region { Region(zones: [number, -1, -2]) }
}

extension Optional: Generated where Wrapped: Generated {
    init(_ generator: inout Generator) { self = generator.below(5) == 0 ? nil : Wrapped(&generator) }

    mutating func edit(_ generator: inout Generator) {
        // Never replace a value directly: under a dictionary key, a replacement is an edit.
        if generator.below(4) == 0 {
            self = self == nil ? Wrapped(&generator) : nil
        } else {
            self?.edit(&generator)
        }
    }

    func cards(in other: Self) -> [(owner: Int, card: Int?)] { other.flatMap { self?.cards(in: $0) } ?? [] }
}

extension Array: Generated where Element: Generated {
    init(_ generator: inout Generator) { self = generator.several() }

    mutating func edit(_ generator: inout Generator) {
        guard !isEmpty else { return append(Element(&generator)) }
        let before = self
        let index = generator.below(count)
        switch generator.below(7) {
        case 0: remove(at: index)
        case 1: insert(Element(&generator), at: index)
        case 2: self[index] = Element(&generator)
        case 3: shuffle(using: &generator.random)
        default: self[index].edit(&generator)
        }
        // An exchange of equal elements is not a change.
        if self == before { self = before }
    }

    func cards(in other: Self) -> [(owner: Int, card: Int?)] { zip(self, other).flatMap { $0.cards(in: $1) } }
}

extension Set: Generated where Element: Generated {
    init(_ generator: inout Generator) { self.init(generator.several() as [Element]) }

    mutating func edit(_ generator: inout Generator) {
        // Sort by owner, because hash order differs between processes.
        var elements = sorted { $0.firstOwner < $1.firstOwner }
        let before = elements
        elements.edit(&generator)
        // Of two elements that became equal, keep the one that did not change.
        self = Set(before.filter(elements.contains)).union(elements)
    }

    func cards(in other: Self) -> [(owner: Int, card: Int?)] {
        flatMap { own in other.firstIndex(of: own).map { own.cards(in: other[$0]) } ?? [] }
    }
}

extension Dictionary: Generated where Key: GeneratedScalar, Value: Generated {
    init(_ generator: inout Generator) {
        self.init()
        for _ in 0...generator.below(3) { self[Key(&generator)] = Value(&generator) }
    }

    mutating func edit(_ generator: inout Generator) {
        let keys = keys.sorted { self[$0].firstOwner < self[$1].firstOwner }
        let new = Key.numbered(generator.unique())
        guard !keys.isEmpty else {
            self[new] = Value(&generator)
            return
        }
        let key = keys[generator.below(keys.count)]
        switch generator.below(7) {
        case 0: self[key] = nil
        case 1: self[new] = Value(&generator)
        case 2:
            self[key] = nil
            self[new] = Value(&generator)
        case 3 where !generator.isIdentified: self[new] = removeValue(forKey: key)
        default: self[key]?.edit(&generator)
        }
    }

    func cards(in other: Self) -> [(owner: Int, card: Int?)] { flatMap { Optional($1).cards(in: other[$0]) } }
}

extension Generated {
    fileprivate var firstOwner: Int { cards(in: self).map(\.owner).min() ?? 0 }
}
