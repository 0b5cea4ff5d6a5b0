import CApusInspector

/// A static file of the inspector, embedded in the executable.
package struct InspectorPage: Hashable, Sendable {
    package var path: String
    package var contentType: String
    package var bytes: [UInt8]

    /// Security headers, which restrict each page to resources from the node itself.
    static let headers = [
        (
            "content-security-policy",
            "default-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'"
        ),
        ("cache-control", "no-cache"), ("x-content-type-options", "nosniff"),
        ("referrer-policy", "no-referrer"),
    ]

    /// All inspector files, keyed by URL path.
    package static let all: [String: InspectorPage] = {
        var count = 0
        let first = apus_pages(&count)
        let pages = UnsafeBufferPointer(start: first, count: count).map { page in
            InspectorPage(
                path: String(cString: page.path), contentType: String(cString: page.type),
                bytes: Array(UnsafeBufferPointer(start: page.bytes, count: page.count)))
        }
        return Dictionary(pages.map { ($0.path, $0) }, uniquingKeysWith: { $1 })
    }()
}
