import Apus
import ApusBase

extension FuzzTarget {
    /// Checks that a decoded blob record round-trips, and that the Base64 decoder never traps.
    package static let blobRecord: FuzzTarget = FuzzTarget(
        "BlobRecord", corpus: [BlobRecord(id: "i", name: "a.txt", contentType: "text/plain").encoded()]
    ) { bytes in
        _ = Base64.decode(String(decoding: bytes, as: UTF8.self))
        guard let record = try? BlobRecord.decode(bytes) else { return nil }
        return (try? BlobRecord.decode(record.encoded())) == record ? nil : "\(record) changed"
    }

    /// Checks that the multipart form parser never returns a part that contains the boundary.
    package static let formParts: FuzzTarget = FuzzTarget(
        "FormParts",
        corpus: ["utf-8", "iso-8859-1", "utf-16", "shift_jis"].map { (charset: String) -> [UInt8] in
            let type: String = "Content-Type: text/plain; charset=\(charset)"
            return Array(
                "--b\r\nContent-Disposition: form-data; name=\"a\"\r\n\(type)\r\n\r\nxy\r\n--b--".utf8)
        }
    ) { bytes in
        let head = HTTPRequest(
            method: .post, scheme: nil, authority: nil, path: "/",
            headerFields: [.contentType: "multipart/form-data; boundary=b"])
        let parts = (try? ActorHTTPRequest(head: head, body: bytes).formParts()) ?? []
        for part in parts { _ = part.text }
        return parts.contains { $0.bytes.contains(Array("\r\n--b".utf8)) } ? "two parts were joined" : nil
    }
}
