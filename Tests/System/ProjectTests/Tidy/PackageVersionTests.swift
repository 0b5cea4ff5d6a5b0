import ApusBase
import Foundation
import Testing

@Suite("Package versions")
struct PackageVersionTests {
    @Test(
        "Every package has the version of the release",
        arguments: [
            "clients/javascript/package.json", "clients/python/pyproject.toml",
            "deploy/kubernetes/chart/Chart.yaml",
        ])
    func packageHasReleaseVersion(manifest: String) throws {
        let text = try String(contentsOf: Repository.root.appending(path: manifest), encoding: .utf8)
        let versions = text.matches(of: /\n *"?version"? ?[:=] "?([^"\n]+)/).map { String($0.1) }
        #expect(versions == [Release.version])
    }
}
