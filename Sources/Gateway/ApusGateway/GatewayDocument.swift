/// A document that the gateway generates on request.
package struct GatewayDocument: Sendable {
    var contentType: String
    var makeBody: @Sendable () async -> [UInt8]

    package init(type: String, make: @escaping @Sendable () async -> [UInt8]) {
        self.contentType = type
        self.makeBody = make
    }
}
