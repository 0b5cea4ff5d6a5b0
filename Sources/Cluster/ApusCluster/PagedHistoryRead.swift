import ApusProtocol

/// Fetches a history or a saved run from its owner in pages, if it does not fit in one frame.
struct PagedHistoryRead: Sendable {
    /// The size of the largest document that a node assembles for a client.
    private static let bytesMax: Int = 256 << 20

    let request: ActorRequest
    let subject: ReadHistoryPage.Subject
    let service: any ActorService
    let reply: @Sendable (Result<ActorReply, ActorError>) -> Void

    /// Handles the result of the unpaged request.
    func receive(_ result: Result<ActorReply, ActorError>) {
        if case .failure(let error) = result, error.is(.tooLarge) {
            fetch(after: nil, following: HistoryPages())
        } else {
            reply(result)
        }
    }

    private func fetch(after cursor: String?, following earlier: HistoryPages) {
        guard earlier.byteCount <= Self.bytesMax else {
            var error = ActorError.tooLarge("the history of \(request.target)", limit: Self.bytesMax)
            error.message += "; read it with paged=true"
            reply(.failure(error))
            return
        }
        var pageRequest = request
        pageRequest.operation = .read(ReadHistoryPage(subject, after: cursor))
        service.submit(pageRequest) { result in
            guard case .success(.document(let page)) = result else {
                // A cursor expires if the partition moves. The client can repeat its request.
                reply(result.mapError { $0.is(.streamExpired) ? .moved : $0 })
                return
            }
            // Leave the mesh thread, which must not parse or copy large documents.
            Task {
                var pages = earlier
                let next = pages.append(page)
                if let next {
                    fetch(after: next, following: pages)
                } else {
                    reply(.success(.document(pages.document)))
                }
            }
        }
    }
}
