import Foundation
import Testing

/// A dependent package cannot reuse the name of a target that one of our products needs, even if it does not
/// use that product. SwiftPM ignores all other targets of a dependency.
@Suite("The names of targets")
struct TargetNameTests {
    /// The part of the output of `swift package dump-package` that relates products and targets.
    private struct Manifest: Decodable {
        struct Product: Decodable {
            let targets: [String]
        }

        struct Target: Decodable {
            let name: String
            let dependencies: [Dependency]
        }

        /// A list that starts with a target's name, unless the dependency is a product of another package.
        struct Dependency: Decodable {
            struct Name: Decodable {
                let text: String

                init(from decoder: any Decoder) throws {
                    var list = try decoder.unkeyedContainer()
                    text = try list.decode(String.self)
                }
            }

            let byName: Name?
            let target: Name?

            var targetName: String? { (byName ?? target)?.text }
        }

        let products: [Product]
        let targets: [Target]

        var targetsOfProducts: Set<String> {
            var found: Set<String> = []
            var pending: [String] = products.flatMap(\.targets)
            while let name = pending.popLast() {
                guard found.insert(name).inserted else { continue }
                pending += targets.first { $0.name == name }?.dependencies.compactMap(\.targetName) ?? []
            }
            return found
        }
    }

    /// Evaluates the manifest as for a dependent package, which does not see the system tier.
    private func manifest() throws -> Manifest {
        let folder = try Folder()
        defer { folder.remove() }
        let script = #"swift package --package-path "$0" --scratch-path "$1" dump-package > dump.json"#
        let paths = [Repository.root.path, folder.url.appending(path: "build").path]
        let result = try folder.run(["APUS_SYSTEM_TESTS=0", "sh", "-c", script] + paths)
        try #require(result.status == 0, "\(result.output)")
        let json = try Data(contentsOf: folder.url.appending(path: "dump.json"))
        return try JSONDecoder().decode(Manifest.self, from: json)
    }

    @Test("A dependent package can use any target name that does not start with Apus or CApus")
    func productsReserveOnlyPrefixedNames() throws {
        let reserved = try manifest().targetsOfProducts
        #expect(reserved.isSuperset(of: ["ApusCommand", "ApusTLS", "CApusSQLite"]))
        let unprefixed = reserved.filter { !$0.hasPrefix("Apus") && !$0.hasPrefix("CApus") }
        #expect(unprefixed.isEmpty)
    }
}
