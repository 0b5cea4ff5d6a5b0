import Foundation

/// The permissions of new files and directories. Other users of the machine get none. The group can read, so
/// that a backup job can run as another user.
package enum FileMode {
    package static let file: mode_t = 0o640
    package static let directory: mode_t = 0o750
}
