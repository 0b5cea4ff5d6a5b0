import Apus
import Foundation

extension ReflectionChecks {
    /// Writes the warnings to standard error, for a check that has no logger.
    package static func printWarnings() {
        for warning in warnings {
            try? FileHandle.standardError.write(contentsOf: Data("warning: \(warning)\n".utf8))
        }
    }
}
