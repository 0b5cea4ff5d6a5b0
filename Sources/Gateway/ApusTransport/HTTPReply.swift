/// A complete HTTP response.
package struct HTTPReply: Sendable {
    package var status: Int
    package var body: [UInt8]

    package var isSuccess: Bool { 200..<300 ~= status }
}
