import ApusHTTP

extension Services {
    /// Calls services over HTTP. Each request carries the idempotency key of its step.
    /// - Parameter baseURL: the default is `APUS_OUTSIDE_URL`, or else `http://127.0.0.1:7500`.
    init(baseURL: String? = nil) {
        let base = baseURL ?? Self.defaultURL
        self.init(send: { path, body in
            try await HTTP.post(path.hasPrefix("http") ? path : base + path, json: body).json()
        })
    }
}
