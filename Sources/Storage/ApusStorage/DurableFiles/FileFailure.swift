/// An error type that can represent the failures of `DurableFile`.
package protocol FileFailure: Error {
    /// The file or directory is not writable.
    static func readOnly(path: String) -> Self
    /// The disk is full, or the quota is exceeded.
    static func full(path: String) -> Self
    /// A directory cannot be created at its configured path.
    static func configuration(_ reason: String) -> Self
    /// Any other system call failure.
    static func io(operation: String, path: String, reason: String) -> Self
}
