import Synchronization

/// A document that the gateway generates for its first request, and then keeps.
package struct GatewayDocument: Sendable {
    var contentType: String
    var makeBody: @Sendable () async -> [UInt8]

    package init(type: String, make: @escaping @Sendable () async -> [UInt8]) {
        let rendering: Mutex<Task<[UInt8], Never>?> = Mutex(nil)
        self.contentType = type
        self.makeBody = {
            await rendering.withLock { stored in
                let task: Task<[UInt8], Never> = stored ?? Task { await make() }
                stored = task
                return task
            }.value
        }
    }
}
