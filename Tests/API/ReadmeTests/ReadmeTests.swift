import Foundation
import Testing

/// The code in README.md and in the guide compiles. Blocks are named by a comment above them:
/// `<!-- compile: name -->`; those of one name belong together.
@Suite("The README's code")
struct ReadmeTests {
    /// Whether ApusClient has the typed client that the block `client` uses.
    static let hasTypedClient = true

    @Test func everySwiftBlockIsNamed() throws {
        let readme = try Readme()
        #expect(Set(readme.blocks.keys) == ["order"])
        #expect(readme.unnamed.isEmpty, "without <!-- compile: name -->: \(readme.unnamed)")
    }

    @Test func thePackageIsAManifestWithOurProducts() throws {
        let folder = try Folder()
        defer { folder.remove() }
        try folder.write(
            try #require(try Readme("docs/start/quick-start.md").blocks["package"]), to: "Package.swift")
        let (status, output) = try folder.run(["swift", "package", "dump-package"])
        #expect(status == 0, "\(output)")
        let own = try String(
            contentsOf: Folder.repository.appendingPathComponent("Package.swift"), encoding: .utf8)
        for product in ["Apus", "ApusNode", "ApusClient"] {
            #expect(output.contains("\"\(product)\""))
            #expect(own.contains(".library(name: \"\(product)\""))
        }
    }

    @Test func theShopAndItsClientCompile() throws {
        let folder = try Folder()
        defer { folder.remove() }
        let blocks = try Readme("docs/start/quick-start.md").blocks
        try folder.write(try #require(blocks["shop"]), to: "Shop.swift")
        let buy = Self.hasTypedClient ? try #require(blocks["client"]) : "func buy() async throws {}\n"
        try folder.write(buy, to: "Buy.swift")
        let (status, output) = try folder.run(
            ["swiftc", "-typecheck", "-swift-version", "6", "-parse-as-library", "-warnings-as-errors"]
                + Products.compilerFlags() + ["Shop.swift", "Buy.swift"])
        #expect(status == 0, "\(output)")
    }
}

extension ReadmeTests {
    @Test(arguments: [
        ("workflows/steps", ["guide"]), ("actors/sql", ["database", "migrations"]),
        ("testing/virtual-time", ["testing"]),
        ("clients/embedding", ["embedding"]), ("actors/schedules", ["schedules"]),
        ("reference/migrating", ["programs"]),
        ("operating/managing-runs", ["steering"]),
        ("../README", ["order"]),
    ])
    func theGuideCompiles(_ page: String, _ names: [String]) throws {
        let guide = try Readme("docs/\(page).md")
        #expect(guide.unnamed.isEmpty, "without <!-- compile: name -->: \(guide.unnamed)")
        #expect(Set(guide.blocks.keys) == Set(names))
        let folder = try Folder()
        defer { folder.remove() }
        var imports =
            ["workflows/steps", "actors/sql"].contains(page) ? "import Apus\nimport ApusHTTP\n" : ""
        if page == "reference/migrating" {
            imports =
                "import Apus\n@discardableResult func post(_ path: String) async throws -> String { path }\n"
        }
        try folder.write(imports + guide.blocks.values.joined(separator: "\n"), to: "Guide.swift")
        let (status, output) = try folder.run(
            ["swiftc", "-typecheck", "-swift-version", "6", "-parse-as-library", "-warnings-as-errors"]
                + Products.compilerFlags() + ["Guide.swift"])
        #expect(status == 0, "\(output)")
    }
}

extension ReadmeTests {
    /// `make guide` builds the whole package, with Hummingbird.
    @Test func theGuidesPackageCompiles() throws {
        let guide = try Readme("docs/start/tutorial.md")
        #expect(guide.unnamed.isEmpty, "without <!-- file: path -->: \(guide.unnamed)")
        let folder = try Folder()
        defer { folder.remove() }
        var files: [String: [String]] = [:]
        for (path, text) in guide.blocks {
            let name = path.split(separator: "/").joined(separator: "-")
            try folder.write(text, to: name)
            files[path.split(separator: "/").dropFirst().first.map(String.init) ?? "", default: []].append(
                name)
        }
        #expect(Set(files.keys) == ["", "Shop", "ShopTests", "Server"])
        let flags =
            ["-swift-version", "6", "-parse-as-library", "-warnings-as-errors"]
            + (try Products.compilerFlags())
        let shop = try folder.run(
            ["swiftc", "-emit-module", "-module-name", "Shop", "-o", "Shop.swiftmodule"] + flags
                + (files["Shop"] ?? []))
        #expect(shop.status == 0, "\(shop.output)")
        let tests = try folder.run(["swiftc", "-typecheck", "-I", "."] + flags + (files["ShopTests"] ?? []))
        #expect(tests.status == 0, "\(tests.output)")
    }
}

private struct Readme {
    private(set) var blocks: [String: String] = [:]
    /// First lines of Swift blocks that no comment names.
    private(set) var unnamed: [String] = []

    init(_ page: String = "README.md") throws {
        let text = try String(contentsOf: Folder.repository.appendingPathComponent(page), encoding: .utf8)
        var lines = text.split(separator: "\n", omittingEmptySubsequences: false)[...]
        var name: String?
        while let line = lines.popFirst() {
            if let match = line.wholeMatch(of: /<!-- (?:compile|file): ([\w.\/]+) -->/) {
                name = String(match.1)
            } else if line == "```swift" {
                let body = lines.prefix { $0 != "```" }
                lines = lines.dropFirst(body.count + 1)
                if let name {
                    blocks[name, default: ""] += body.joined(separator: "\n") + "\n"
                } else {
                    unnamed.append(String(body.first ?? ""))
                }
                name = nil
            } else {
                name = nil
            }
        }
    }
}
