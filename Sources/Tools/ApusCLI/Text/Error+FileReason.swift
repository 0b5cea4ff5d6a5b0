import Foundation

extension Error {
    /// The operating system's reason for a failed read or write. For most causes, the description of an
    /// error from `FileHandle` has only a number.
    var fileReason: String {
        let underlying = (self as NSError).userInfo[NSUnderlyingErrorKey] as? NSError
        guard let underlying, underlying.domain == NSPOSIXErrorDomain else { return localizedDescription }
        return String(cString: strerror(Int32(underlying.code)))
    }
}
