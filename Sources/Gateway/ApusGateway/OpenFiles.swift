import Foundation

/// Manages the process's limit on open file descriptors. Each client connection needs one descriptor.
package enum OpenFiles {
    /// Raises the process's limit as far as the system allows without privileges.
    /// - Returns: the limit now in force.
    package static func raiseLimit() -> Int {
        var limit = rlimit()
        #if canImport(Glibc)
        let resource = __rlimit_resource_t(RLIMIT_NOFILE.rawValue)
        #else
        let resource = RLIMIT_NOFILE
        #endif
        guard getrlimit(resource, &limit) == 0 else { return 1024 }
        // Halve the value until it is accepted. Some systems reject values that are within the hard limit;
        // for example, macOS rejects values above `kern.maxfilesperproc`.
        var raised = limit
        raised.rlim_cur = min(limit.rlim_max, 1 << 20)
        while raised.rlim_cur > limit.rlim_cur {
            if setrlimit(resource, &raised) == 0 { limit = raised } else { raised.rlim_cur /= 2 }
        }
        return Int(clamping: limit.rlim_cur)
    }
}
