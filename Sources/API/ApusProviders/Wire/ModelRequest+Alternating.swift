import ApusModels

extension ModelRequest {
    /// The request with alternating user and assistant turns, as the chat templates of Mistral and Gemma
    /// require (A74). Tool calls and results belong to the assistant's turn, which must end with text.
    var alternating: ModelRequest {
        var request = self
        request.messages = []
        for (index, message) in messages.enumerated() where !message.isBlank || index == messages.count - 1 {
            let previous = request.messages.last?.role
            if message.role == previous, message.toolResults.isEmpty {
                request.messages[request.messages.count - 1].parts += [.text("\n\n")] + message.parts
                continue
            }
            if message.role == .user, previous == .tool, message.toolResults.isEmpty {
                request.messages.append(.assistant("[No response.]"))
            }
            if message.role == .assistant, previous == nil { request.messages.append(.user("[No message.]")) }
            request.messages.append(message)
        }
        return request
    }
}
