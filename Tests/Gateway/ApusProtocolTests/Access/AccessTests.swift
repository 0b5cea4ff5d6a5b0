import ApusBase
import ApusProtocol
import Testing

@Suite("Token permissions")
struct AccessTests {
    static let now = Timestamp(rawValue: 1_800_000_000_000_000)

    private func grant(_ byte: UInt8, name: String = "", _ scopes: AccessScopes = .call) -> AccessGrant {
        AccessGrant(
            digest: [UInt8](repeating: byte, count: 32), name: name, scopes: scopes, createdAt: Self.now)
    }

    @Test(
        "Patterns match keys",
        arguments: [
            ("org-1/*", ["org-1", "o-1"], true), ("org-1/*", ["org-1", "o-1", "x"], true),
            ("org-1/*", ["org-1"], false), ("org-1/*", ["org-10", "o-1"], false),
            ("org-1", ["org-1"], true), ("org-1", ["org-1", "x"], false),
            ("*", ["a"], true), ("*", ["a", "b"], true), ("*/b", ["a", "b"], true),
            ("*/b", ["a", "c"], false),
            ("org-1:*", ["org-1:o-7"], true), ("org-1:*", ["org-12:o-7"], false),
            ("org-1:*", ["org-1:o", "x"], false), ("a*b*c", ["aXbYbc"], true), ("a*b*c", ["aXc"], false),
            ("a*a", ["a"], false), ("a%2Fb/*", ["a/b", "c"], true), ("%2A", ["*"], true),
            ("%2A", ["x"], false),
            // Keys are not Unicode-normalized, so the composed and decomposed forms of "é" differ.
            ("caf\u{E9}", ["caf\u{E9}"], true), ("caf\u{E9}", ["cafe\u{301}"], false),
        ] as [(String, [String], Bool)])
    func patternsMatchKeys(pattern: String, key: [String], matches: Bool) throws {
        #expect(try #require(KeyPattern(pattern)).matches(try ActorKey(key)) == matches)
    }

    @Test(
        "Invalid patterns are rejected",
        arguments: ["", "a/b/c/d/e/f/g/h/i", "%", "%zz", String(repeating: "x", count: 600)])
    func invalidPatternsAreRejected(text: String) { #expect(KeyPattern(text) == nil) }

    @Test("A narrowed pattern matches exactly the original's keys at and below the root")
    func narrowedPatternIsTheIntersection() throws {
        let parts: [String] = ["a", "ab", "*", "a/b"]
        let pairs: [[String]] = parts.flatMap { first in parts.map { [first, $0] } }
        let lists: [[String]] = parts.map { [$0] } + pairs + pairs.map { $0 + ["a"] }
        let keys = try lists.map { try ActorKey($0) }
        for text in ["*", "a", "a*", "a/*", "*/a", "a*/*/a", "a/ab/*", "%2A/**"] {
            let pattern = try #require(KeyPattern(text))
            for root in keys {
                let narrowed = try pattern.narrowed(to: root)
                let found = keys.filter { key in narrowed.contains { $0.matches(key) } }
                #expect(found == keys.filter { $0.parts.starts(with: root.parts) && pattern.matches($0) })
            }
        }
    }

    @Test("A token grants only its permissions")
    func aTokenGrantsOnlyItsPermissions() throws {
        var limited = grant(1, name: "shop")
        limited.kinds = ["order"]
        limited.keys = [try #require(KeyPattern("org-1/*"))]
        let caller = Caller(limited)
        let mine = ActorAddress(kind: try ActorKind("order"), key: try ActorKey(["org-1", "o"]))
        let theirs = ActorAddress(kind: try ActorKind("order"), key: try ActorKey(["org-2", "o"]))
        let other = ActorAddress(kind: try ActorKind("cart"), key: mine.key)
        #expect(caller.may(.call, at: mine))
        for (scope, actor) in [(AccessScopes.read, mine), (.operate, mine), (.call, theirs), (.call, other)] {
            #expect(!caller.may(scope, at: actor))
        }
        #expect(!caller.may(.call, at: nil, kind: "order"), "a list has keys that it is not good for")
        #expect(Caller(grant(2, .operate)).may([.read, .call], at: theirs))
        #expect(!Caller(grant(2, .operate)).may(.cluster, at: nil))
        #expect(!Caller(grant(2, .cluster)).may(.read, at: mine))
    }

    @Test("Grants are found and round-trip")
    func grantsAreFoundAndRoundTrip() throws {
        var table = AccessTable()
        for byte in [7, 3, 200, 90, 3] as [UInt8] { table.add(grant(byte, name: "n\(byte)")) }
        #expect(table.grants.map(\.name) == ["n3", "n7", "n90", "n200"])
        #expect(table[[UInt8](repeating: 90, count: 32)]?.name == "n90")
        #expect(table[[UInt8](repeating: 91, count: 32)] == nil)
        #expect(table.findGrants(matching: "n7") == table.findGrants(matching: "070707070707"))
        #expect(try AccessTable.decode(table.encoded()) == table)
        let isGone = table.remove([UInt8](repeating: 7, count: 32))
        #expect(isGone)
        #expect(table.findGrants(matching: "n7").isEmpty)
        var late = grant(1)
        late.expiresAt = Self.now + .seconds(1)
        table.add(late)
        #expect(table.expiredGrants(at: Self.now).isEmpty)
        #expect(table.expiredGrants(at: Self.now + .seconds(1)) == [late])
    }

    @Test("The encoding of a grant matches its golden bytes")
    func grantEncodingIsStable() throws {
        var grant = grant(7, name: "shop", [.read, .call])
        grant.kinds = ["order"]
        grant.keys = [try #require(KeyPattern("o-*"))]
        grant.createdAt = Timestamp(rawValue: 5)
        grant.expiresAt = Timestamp(rawValue: 6)
        grant.rate = 50
        var writer = ByteWriter()
        grant.encode(into: &writer)
        let digest = [UInt8](repeating: 7, count: 32)
        #expect(
            writer.bytes == [32] + digest + [4] + Array("shop".utf8) + [3, 1, 5] + Array("order".utf8)
                + [1, 3] + Array("o-*".utf8) + [5, 1, 6, 1, 50])
        var reader = ByteReader(writer.bytes)
        #expect(try AccessGrant(from: &reader) == grant && reader.isAtEnd)
    }

    @Test("The number of grants is limited")
    func theNumberOfGrantsIsLimited() {
        var table = AccessTable()
        for number in 0..<AccessTable.grantsMax + 1 {
            var digest = [UInt8](repeating: 0, count: 32)
            digest[0] = UInt8(number >> 8)
            digest[1] = UInt8(number & 255)
            let isAdded = table.add(
                AccessGrant(digest: digest, name: "", scopes: .call, createdAt: Self.now))
            #expect(isAdded == (number < AccessTable.grantsMax))
        }
    }
}
