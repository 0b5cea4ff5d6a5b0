import Foundation

/// Returns the permissions of a folder and of everything in it, by their paths relative to the folder.
package func fileModes(below folder: String) throws -> [String: mode_t] {
    var modes: [String: mode_t] = [:]
    for path in try ["."] + FileManager.default.subpathsOfDirectory(atPath: folder) {
        var status = stat()
        if stat("\(folder)/\(path)", &status) == 0 { modes[path] = status.st_mode & 0o777 }
    }
    return modes
}
