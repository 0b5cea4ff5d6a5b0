import ApusBase
import ApusProtocol

/// The actor and the query parameters of an upload.
package struct UploadTarget: Hashable, Sendable {
    /// The position of a request's body in a blob that a job uploads with several requests.
    struct Segment: Hashable, Sendable {
        let id: String
        let offset: Int
        /// The size of the whole blob. The segment that reaches it completes the blob.
        let size: Int?
    }

    private static let jobParameters: [String] = ["lease", "name", "contentType", "id", "offset", "size"]

    var address: ActorAddress
    let name: String?
    /// Replaces the `Content-Type` header.
    let contentType: String?
    /// The lease of the job that stores the blob, or nil for a client's upload.
    let lease: Lease?
    /// Nil if the body is the whole blob.
    let segment: Segment?

    init(_ address: ActorAddress, query: Substring) throws(HTTPRoute.Rejection) {
        // Decode plus signs as spaces, because `URLSearchParams` and curl encode spaces that way.
        let values = HTTPRoute.parameters(query.replacing("+", with: " "))
        let known: [String] = values["lease"] == nil ? ["name"] : Self.jobParameters
        if let unknown = values.keys.sorted().first(where: { !known.contains($0) && $0 != "access_token" }) {
            let expected = known.joined(separator: ", ")
            throw .init(
                error: .badRequest("unknown parameter \"\(unknown.prefix(64))\"; expected \(expected)"))
        }
        self.address = address
        name = values["name"]
        contentType = values["contentType"]
        lease = try ActorRouteParser.lease(in: values)
        do throws(ActorError) {
            segment = try Self.segment(in: values)
        } catch {
            throw .init(error: error)
        }
    }

    private static func segment(in values: [String: String]) throws(ActorError) -> Segment? {
        let arguments = OperationArguments(.null, texts: values)
        let offset = try arguments.integer("offset", in: 0...UInt64(Blob.bytesMax))
        let size = try arguments.integer("size", in: 0...UInt64(Blob.bytesMax))
        if let id = values["id"] {
            return Segment(id: id, offset: Int(offset ?? 0), size: size.map { Int($0) })
        }
        guard offset == nil, size == nil else { throw .validation("offset and size need an id", field: "id") }
        return nil
    }
}
