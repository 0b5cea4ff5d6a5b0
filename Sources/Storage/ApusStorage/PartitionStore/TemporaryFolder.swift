import Foundation
import Synchronization

/// The folder for temporary files that contain actor data and need a name. `apus` replaces it with a folder
/// that a second process removes after a crash. Prefer an `UnnamedFile`, which needs no such process.
package enum TemporaryFolder {
    private static let provider: Mutex<@Sendable () -> String> = Mutex({ NSTemporaryDirectory() })

    /// The path of the folder, which ends with a slash.
    package static var path: String {
        let provide: @Sendable () -> String = provider.withLock { $0 }
        return provide()
    }

    package static func use(_ provide: @escaping @Sendable () -> String) {
        provider.withLock { $0 = provide }
    }
}
