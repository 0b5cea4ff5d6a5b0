/// The single source of the release version, which `make dist` and the release documentation read.
package enum Release {
    /// The semantic version (semver.org) of this release.
    package static let version = "0.12.0"
}
