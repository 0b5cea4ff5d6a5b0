/// A complete HTTP response.
package struct HTTPReply: Sendable {
    package var status: Int
    package var body: [UInt8]
    /// Whether the server accepts another request on the connection.
    var isKeepAlive: Bool = false

    package var isSuccess: Bool { 200..<300 ~= status }
}
