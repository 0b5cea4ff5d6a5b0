import ApusBase
import ApusProtocol
import ApusStorage

/// The file `access`, in which a single node stores its token hashes.
package struct AccessTokenFile: Sendable {
    package let path: String

    package init(directory: String) { path = directory + "/access" }

    /// Returns the stored tokens, or an empty table if the file does not exist.
    package func read() throws(MembershipError) -> AccessTable {
        guard let bytes = try mappingStoreError(StoreFile.read(path)) else { return AccessTable() }
        do {
            return try AccessTable.decode(bytes)
        } catch {
            throw .invalid(
                """
                cannot read the access tokens in \(path) (\(error)); restore this file, or delete it and \
                create the tokens again with the operator token
                """)
        }
    }
}
