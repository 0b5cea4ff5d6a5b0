import ApusAgents
import ApusExampleActors
import ApusNode
import Foundation

struct Chats: Registry {
    let chat: Chat
    let room = ChatRoom()

    init() {
        let delay = ProcessInfo.processInfo.environment["CHAT_DEMO_WORD_MS"].flatMap(Int.init) ?? 40
        chat = Chat(model: configuredModel() ?? DemoModel(wordDelay: .milliseconds(delay)))
    }
}

@main
struct ChatNode {
    static func main() async throws { try await ApusNode.run(Chats()) }
}
