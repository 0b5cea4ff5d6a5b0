import Testing

@Suite("Types stay small")
struct TypeSizeTests {
    private func sizes(_ texts: String..., module: String = "ApusRuntime") -> TypeSizes {
        TypeSizes(texts.map { SourceText(path: "Sources/Actors/\(module)/Sample.swift", text: $0) })
    }

    private func declaration(_ head: String, lines: Int, of line: String = "// comment") -> String {
        "\(head) {\n" + String(repeating: "    \(line)\n", count: lines - 2) + "}\n"
    }

    @Test("No type exceeds its limits")
    func noTypeExceedsItsLimits() throws {
        let types = TypeSizes(try Repository.sources())
        for name in TypeSizes.coordinators { #expect(types.sizes[name] != nil, "\(name) was renamed") }
        for breach in types.violations { Issue.record("\(breach)") }
    }

    @Test("Extensions count toward their type")
    func extensionsCountTowardTheirType() {
        let main = declaration("public final class Big<Value>: Base", lines: 700)
        let other = declaration("extension Big.Nested", lines: 900)
        #expect(sizes(main, declaration("extension Big: Sendable", lines: 1_000) + other).violations.isEmpty)
        #expect(sizes(main, declaration("extension Big", lines: 1_001)).violations.count == 1)
    }

    @Test("Coordinators have lower limits")
    func coordinatorsHaveLowerLimits() {
        #expect(sizes(declaration("class Shard", lines: 1_050)).violations.isEmpty)
        #expect(sizes(declaration("class Shard", lines: 1_051)).violations.count == 1)
        #expect(sizes(declaration("class Shard", lines: 1_051), module: "Other").violations.isEmpty)
        #expect(sizes(declaration("class Shard", lines: 22, of: "var a = 1")).violations.isEmpty)
        #expect(sizes(declaration("class Shard", lines: 23, of: "var a = 1")).violations.count == 1)
    }

    @Test("Only stored instance properties are counted")
    func onlyStoredInstancePropertiesAreCounted() {
        let text = """
            final class Sample:
                Sendable
            {
                let a: Int
                private(set) var b: () -> Void = { print("}") }
                var c = 0 { didSet { print(c) } }
                var d: Int {
                    willSet { print(d) }
                }
                var computed: Int { a }
                static let shared = 1
                struct Nested { var e = 1 }
                func f() {
                    let local = 1
                }
            }
            func outside(_ actor: Sample) {}
            """
        let size = sizes(text).sizes["ApusRuntime.Sample"]
        #expect(size?.storedProperties == 4)
        #expect(size?.lines == 16)
    }
}
