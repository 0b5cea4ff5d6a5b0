import Foundation

/// Locates the build products of this test run.
package enum BuildProducts {
    /// The root folder of the package.
    package static let repository: URL = URL(fileURLWithPath: #filePath + "/../../../..").standardized

    /// The compiler flags for importing the package's modules without rebuilding them.
    package static func compilerFlags() throws -> [String] {
        let products = URL(fileURLWithPath: CommandLine.arguments[0]).resolvingSymlinksInPath()
            .deletingLastPathComponent()
        // An import also loads the module's dependencies, including their C modules.
        let checkouts = products.deletingLastPathComponent().deletingLastPathComponent()
            .appendingPathComponent("checkouts")
        var maps: [URL] = []
        for group in try contents(repository.appendingPathComponent("Sources")) {
            for target in (try? contents(group)) ?? [] {
                maps.append(target.appendingPathComponent("module.modulemap"))
                maps.append(target.appendingPathComponent("include/module.modulemap"))
            }
        }
        for folder in try contents(products) where folder.pathExtension == "build" {
            maps.append(folder.appendingPathComponent("module.modulemap"))
        }
        for package in try contents(checkouts) {
            for target in (try? contents(package.appendingPathComponent("Sources"))) ?? [] {
                maps.append(target.appendingPathComponent("include/module.modulemap"))
            }
        }
        let found = maps.filter { FileManager.default.fileExists(atPath: $0.path) }
        return ["-I", products.appendingPathComponent("Modules").path]
            + found.flatMap {
                ["-Xcc", "-fmodule-map-file=\($0.path)", "-Xcc", "-I\($0.deletingLastPathComponent().path)"]
            }
    }

    private static func contents(_ folder: URL) throws -> [URL] {
        try FileManager.default.contentsOfDirectory(at: folder, includingPropertiesForKeys: nil)
    }
}
