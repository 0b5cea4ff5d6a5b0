import ApusProtocol
import ApusTransport

/// Repeats a search until its response changes.
actor SearchPoller {
    private let connection: ApusConnection
    private let interval: Duration
    private var nextDelay: Duration = .zero
    private var lastResponse: [UInt8]?

    init(_ connection: ApusConnection, interval: Duration) {
        self.connection = connection
        self.interval = interval
    }

    /// Returns the next response that differs from the previous one; nil if the task is cancelled.
    func nextChange(at path: String) async throws -> [UInt8]? {
        while (try? await Task.sleep(for: nextDelay)) != nil {
            let start = ContinuousClock.now
            // Poll less often if the node responds slowly, so that polling cannot keep it overloaded.
            defer { nextDelay = max(interval, min(start.duration(to: .now) * 4, .seconds(5))) }
            do {
                let document = try await connection.get(path)
                if exchange(&lastResponse, with: document) != document { return document }
            } catch {
                let rejection = error as? ActorError ?? (error as? ClientError)?.wrappedError
                let isOutage = error as? ClientError == .timedOut || rejection?.isTransient == true
                // Keep polling through an outage, unless no search has succeeded yet: the URL may be wrong.
                let keepsPolling = isOutage && lastResponse != nil
                guard Task.isCancelled || keepsPolling else { throw error }
            }
        }
        return nil
    }
}
