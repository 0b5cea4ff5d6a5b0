import Testing

/// The references between the files of `ApusRuntime/Run`, found by the names of their top-level types.
private struct RunDependencies {
    private static let root = "Sources/Actors/ApusRuntime/Run/"
    private static let layers = ["Shared", "Operations", "Control"]

    /// The units that each unit refers to. A unit is a file or a subfolder of a layer.
    private(set) var references: [String: Set<String>] = [:]

    init(_ sources: [SourceText]) {
        let files = sources.filter { $0.path.hasPrefix(Self.root) }
        var owners: [String: String] = [:]
        for file in files {
            for type in Self.declaredTypes(in: file) { owners[type] = Self.unit(of: file) }
        }
        for file in files {
            let unit = Self.unit(of: file)
            let used = file.code.flatMap(Self.qualifiedNames).compactMap { name -> String? in
                guard let owner = owners[name[0]] else { return nil }
                // Within a layer, storing a component's private state does not use the component.
                let isStorage = name.last == "State" && Self.rank(owner) == Self.rank(unit)
                return isStorage ? nil : owner
            }
            references[unit, default: []].formUnion(used.filter { $0 != unit })
        }
    }

    var upwardReferences: [String] {
        references.flatMap { unit, used in
            used.filter { Self.rank($0) > Self.rank(unit) }.map { "\(unit) uses \($0)" }
        }
    }

    /// The units that are in a cycle or depend on one.
    var cyclicUnits: Set<String> {
        var remaining = Set(references.keys)
        while let leaf = remaining.first(where: { references[$0, default: []].isDisjoint(with: remaining) }) {
            remaining.remove(leaf)
        }
        return remaining
    }

    private static func unit(of file: SourceText) -> String {
        file.path.dropFirst(root.count).split(separator: "/").prefix(2).joined(separator: "/")
    }

    private static func rank(_ unit: String) -> Int {
        layers.firstIndex(where: unit.hasPrefix) ?? layers.count
    }

    private static func declaredTypes(in file: SourceText) -> [String] {
        ["struct", "class", "enum", "protocol", "typealias"].flatMap { keyword in
            let lines = file.codeLines(with: keyword).filter { !file.lines[$0].hasPrefix(" ") }
            return lines.compactMap { file.word(after: keyword, line: $0) }
        }
    }

    private static func qualifiedNames(in line: [UInt8]) -> [[String]] {
        let dot = UInt8(ascii: ".")
        let names = line.split { !$0.isWordByte && $0 != dot }
        return names.map { $0.split(separator: dot).map { String(decoding: $0, as: UTF8.self) } }.filter {
            !$0.isEmpty
        }
    }
}

@Suite("The layers of a run")
struct RunLayerTests {
    @Test("No layer refers to a higher one, and no components form a cycle")
    func dependenciesPointOneWay() throws {
        let dependencies = RunDependencies(try Repository.sources())
        #expect(
            dependencies.references["Operations/RunSleeps.swift"]?.contains("Shared/RunWaits.swift") == true)
        #expect(dependencies.upwardReferences == [])
        #expect(dependencies.cyclicUnits == [])
    }

    @Test("The check finds an upward reference and a cycle")
    func violationsAreFound() {
        let dependencies = RunDependencies([
            SourceText(path: "Sources/Actors/ApusRuntime/Run/Shared/A.swift", text: "struct A { let b: B }"),
            SourceText(path: "Sources/Actors/ApusRuntime/Run/Control/B.swift", text: "struct B { let a: A }"),
        ])
        #expect(dependencies.upwardReferences == ["Shared/A.swift uses Control/B.swift"])
        #expect(dependencies.cyclicUnits.count == 2)
    }
}
