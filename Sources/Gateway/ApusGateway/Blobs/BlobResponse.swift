import ApusBase
import ApusProtocol
import NIOHTTP1

/// The status, headers and byte range of the response to a download (RFC 9110 sections 13 and 14).
struct BlobResponse {
    /// Content types that are served inline, because browsers display them without executing scripts.
    private static let inlineTypes: Set<String> = [
        "image/png", "image/jpeg", "image/gif", "image/webp", "image/avif", "audio/mpeg", "audio/mp4",
        "audio/ogg", "audio/wav", "audio/webm", "audio/flac", "video/mp4", "video/webm", "video/ogg",
        "video/quicktime", "text/plain",
    ]
    /// Content types that are served as attachments. A type that is neither here nor in `inlineTypes` is
    /// replaced with the default type, so that a browser cannot load the blob as a script or style sheet.
    private static let attachmentTypes: Set<String> = [
        "application/pdf", "application/json", "application/zip", "text/csv",
    ]

    private(set) var status: Int = 200
    private(set) var headers: [RawHeader]
    private(set) var range: Range<Int>

    init(_ blob: Blob, _ request: HTTPRequestHead, forcesDownload: Bool) {
        let tag = "\"\(blob.id)\""
        range = 0..<blob.size
        // Require browsers to revalidate cached copies, so that deleting the blob or revoking a token takes
        // effect.
        headers = [RawHeader("etag", tag), RawHeader("cache-control", "private, no-cache")]
        let cached = request.headers[canonicalForm: "if-none-match"]
        if cached.contains(where: { ["*", tag, "W/" + tag].contains(String($0)) }) {
            status = 304
            range = 0..<0
            return
        }
        let requiredTag = request.headers.first(name: "if-range")
        if request.method == .GET, requiredTag == nil || requiredTag == tag, blob.size > 0,
            let requested = request.headers.first(name: "range").flatMap({ Self.range($0, size: blob.size) })
        {
            status = requested.isEmpty ? 416 : 206
            range = requested
            let bytes = range.isEmpty ? "*" : "\(range.lowerBound)-\(range.upperBound - 1)"
            headers.append(RawHeader("content-range", "bytes \(bytes)/\(blob.size)"))
        }
        headers += [RawHeader("content-length", "\(range.count)"), RawHeader("accept-ranges", "bytes")]
        headers += Self.contentHeaders(of: blob, forcesDownload: forcesDownload)
    }

    private static func contentHeaders(of blob: Blob, forcesDownload: Bool) -> [RawHeader] {
        // Rebuild the content type instead of echoing it. Browsers would treat a value such as
        // `text/plain;,text/html` as HTML.
        let words = blob.contentType.lowercased().split { "; ".contains($0) }.map(String.init)
        var type = words.first ?? ""
        let isInline = inlineTypes.contains(type)
        if !isInline, !attachmentTypes.contains(type) { type = Blob.defaultContentType }
        if type.hasPrefix("text/") {
            let declared = words.first { $0.hasPrefix("charset=") }?.dropFirst(8) ?? "utf-8"
            type += "; charset=" + declared.filter { $0.isLetter || $0.isNumber || "-_".contains($0) }
        }
        var disposition = isInline && !forcesDownload ? "inline" : "attachment"
        if let name = blob.name {
            // Also send an ASCII file name (RFC 6266), because `curl -J` ignores `filename*`.
            let plain = name.unicodeScalars.map { scalar -> Character in
                0x20...0x7E ~= scalar.value && !"\"\\/%".unicodeScalars.contains(scalar)
                    ? Character(scalar) : "_"
            }
            disposition +=
                "; filename=\"\(String(plain))\"; filename*=UTF-8''\(ActorKey.percentEncoded(name))"
        }
        // Relax the Content Security Policy for inline content, so that the browser's media player can load
        // it. Scripts stay disabled.
        let exceptions = isInline ? " allow-same-origin; media-src 'self'; style-src 'unsafe-inline'" : ""
        return [
            RawHeader("content-type", type), RawHeader("content-disposition", disposition),
            RawHeader("content-security-policy", "default-src 'none'; sandbox" + exceptions),
        ]
    }

    /// Parses a `Range` header with a single byte range. Returns an empty range if it is unsatisfiable, and
    /// `nil` if the header is malformed or unsupported and must be ignored.
    private static func range(_ header: String, size: Int) -> Range<Int>? {
        let text = header.lowercased().filter { $0 != " " }
        let bounds = text.dropFirst(6).split(separator: "-", omittingEmptySubsequences: false)
        guard text.hasPrefix("bytes="), bounds.count == 2,
            bounds.allSatisfy({ $0.utf8.allSatisfy { 0x30...0x39 ~= $0 } })
        else { return nil }
        let numbers: [Int?] = bounds.map { $0.isEmpty ? nil : Int($0) ?? .max }
        guard let first = numbers[0] else { return numbers[1].map { size - min($0, size)..<size } }
        let last = numbers[1] ?? .max
        return first <= last ? min(first, size)..<min(last, size - 1) + 1 : nil
    }
}
