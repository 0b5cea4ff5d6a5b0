import Foundation
import Testing

/// The tier of tests that is running.
///
/// `make test-system` runs each test that uses this type, and all tests of a file that uses it outside a
/// test. Therefore, use it only in the file that declares the affected tests.
package enum TestTier: Sendable {
    /// `make test` and `swift test`, which need only Swift and the C libraries.
    case quick
    /// `make test-system`.
    case system

    package static let current: TestTier =
        ProcessInfo.processInfo.environment["APUS_SYSTEM_TESTS"] == "1" ? .system : .quick

    /// Returns the current tier's value, such as its number of seeds.
    package static func choose<Value>(quick: Value, system: Value) -> Value {
        current == .quick ? quick : system
    }
}

#if SYSTEM_TIER
extension Trait where Self == ConditionTrait {
    /// Skips a test in the quick tier, because the test is long or needs other software.
    ///
    /// Put the test in `#if SYSTEM_TIER`, so that a build of only the quick tier does not compile it.
    package static var systemTier: Self {
        .enabled(if: TestTier.current == .system, "runs in make test-system")
    }
}
#endif
