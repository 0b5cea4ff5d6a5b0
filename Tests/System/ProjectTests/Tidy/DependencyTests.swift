import Foundation
import Testing

/// Cryptographic libraries take minutes to compile, so only the products that need them may depend on them.
@Suite("Optional dependencies stay optional")
struct DependencyTests {
    /// The constants in Package.swift that refer to libraries that are slow to compile.
    private static let slowLibraries: Set = ["nioSSL", "httpClient"]

    /// Returns every word in the Package.swift declarations of the `roots` targets and their transitive
    /// dependencies. Conditional dependencies are included only if `withTraits` is true.
    private func words(from roots: [String], withTraits: Bool) throws -> Set<String> {
        var package = try String(
            contentsOf: Repository.root.appending(path: "Package.swift"), encoding: .utf8)
        package.replace(/(?:path|in): "[^"]*"/, with: "")
        if !withTraits {
            package.replace(/optional\("\w+", trait: "\w+"\)/, with: "")
        }
        var found = Set(roots)
        var pending = roots
        // Match each target declaration. It is indented by 8 spaces, and its dependency list ends at the
        // first `]`.
        let targetPattern =
            /\n {8}(?:module|\.\w*[tT]arget)\(\s*(?:name: )?"(\w+)"([^\]\n]*(?:\n {12}[^\]\n]*)*)/
        let declarations = Dictionary(package.matches(of: targetPattern).map { (String($0.1), $0.2) }) {
            first, _ in
            first
        }
        while let target = pending.popLast() {
            for match in declarations[target]?.matches(of: /\w+/) ?? []
            where found.insert(String(match.0)).inserted { pending.append(String(match.0)) }
        }
        return found
    }

    @Test("Testing an actor compiles no cryptographic library")
    func testingAnActorCompilesNoCryptographicLibrary() throws {
        let words = try words(from: ["Apus", "ApusTesting"], withTraits: true)
        #expect(words.isSuperset(of: ["ApusTransport", "CApusSQLite"]))
        #expect(words.intersection(Self.slowLibraries) == [])
    }

    @Test("The demo compiles no slow library")
    func theDemoCompilesNoSlowLibrary() throws {
        let words = try words(from: ["ApusDemo"], withTraits: true)
        #expect(words.isSuperset(of: ["ApusServer", "CApusSQLite"]))
        #expect(words.intersection(Self.slowLibraries.union(["lifecycle"])) == [])
    }

    @Test("The traits control the libraries of nodes and clients")
    func traitsControlDependencies() throws {
        for roots in [["ApusNode"], ["ApusCommand"], ["ApusClient", "ApusClientTLS"]] {
            #expect(try words(from: roots, withTraits: true).contains("nioSSL"))
            #expect(try words(from: roots, withTraits: false).intersection(Self.slowLibraries) == [])
        }
    }
}
