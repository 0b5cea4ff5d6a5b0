import ApusBackup
import ApusS3
import Foundation

extension S3Options {
    func folder(
        at location: String, environment: [String: String] = ProcessInfo.processInfo.environment
    ) throws(OperatorFailure) -> BackupFolder {
        BackupFolder(store: try store(at: location, environment: environment))
    }
}
