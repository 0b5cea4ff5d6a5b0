import ApusGateway
import Foundation
import Testing

@Suite("The pages of the inspector")
struct InspectorPageTests {
    /// Catches an inspector file that was not added to `pages.c`, and would therefore be missing from every
    /// executable.
    @Test("Every inspector file is embedded unchanged")
    func everyFileIsEmbedded() throws {
        let root = URL(filePath: #filePath).deletingLastPathComponent().deletingLastPathComponent()
            .deletingLastPathComponent().deletingLastPathComponent()
            .appending(path: "inspector/pages")
        var paths = ["index.html": "/"]
        for folder in ["inspector", "inspector/apus"] {
            let place = root.appending(path: folder).resolvingSymlinksInPath()
            for name in try FileManager.default.contentsOfDirectory(atPath: place.path)
            where name.contains(".") && name != "react.js" {
                paths["\(folder)/\(name)"] = "/\(folder)/\(name)"
            }
        }
        #expect(Set(paths.values) == Set(InspectorPage.all.keys))
        for (file, path) in paths {
            let bytes = try Data(contentsOf: root.appending(path: file).resolvingSymlinksInPath())
            #expect(InspectorPage.all[path]?.bytes == Array(bytes), "\(file)")
        }
    }
    @Test("Pages have the right content type, and are not served if the inspector is disabled")
    func pagesAreServedOnlyIfEnabled() async throws {
        try await RunningGateway.with { running in
            let http = try await running.connect()
            let page = try await http.request("GET", "/")
            #expect(page.status == 200 && page.headers["content-type"] == "text/html; charset=utf-8")
            #expect(page.headers["content-security-policy"]?.hasPrefix("default-src 'self';") == true)
            let script = try await http.request("GET", "/inspector/main.js?1")
            #expect(script.headers["content-type"] == "text/javascript; charset=utf-8")
            #expect(try await http.request("POST", "/").status == 405)
        }
        var configuration = GatewayConfiguration()
        configuration.servesInspector = false
        try await RunningGateway.with(configuration) { running in
            let http = try await running.connect()
            #expect(try await http.request("GET", "/").status == 404)
        }
    }
}
