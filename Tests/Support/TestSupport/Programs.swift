import Foundation

/// Locates the built executables.
package enum Programs {
    struct Missing: Error { var path: String }

    package static func path(_ name: String) throws -> String {
        let path = directory + "/" + name
        guard FileManager.default.isExecutableFile(atPath: path) else { throw Missing(path: path) }
        return path
    }

    /// The directory that contains the test bundle. On Linux, the bundle is the running executable.
    private static let directory: String = {
        let path = bundlePath ?? Bundle.main.executablePath ?? CommandLine.arguments[0]
        return URL(fileURLWithPath: path).deletingLastPathComponent().path
    }()

    /// The bundle that contains this code on macOS. `Bundle.allBundles` omits it under Swift Testing.
    private static var bundlePath: String? {
        #if canImport(Darwin)
        var image = Dl_info()
        guard dladdr(#dsohandle, &image) != 0, let name = image.dli_fname else { return nil }
        let path = String(cString: name)
        return path.firstRange(of: ".xctest/").map { String(path[..<$0.upperBound]) }
        #else
        return nil
        #endif
    }
}
