import ArgumentParser
import Foundation

@main
struct ScriptedModelProgram: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "scripted-model",
        abstract: "Serve a scripted language model over the OpenAI and Anthropic protocols.",
        discussion: """
            The model calls each tool whose name contains a word of the prompt, reports tool results, tells \
            a story on request, and otherwise repeats the prompt. It rejects malformed conversations.
              POST /v1/chat/completions, POST /v1/responses, POST /v1/messages
              GET /_requests      show the request count, recent requests and rejections
              DELETE /_requests   clear the records and the queued replies
              POST /_script       queue one reply; every member is optional:
                                  {"text": "…", "calls": [{"name": "…", "arguments": "{}"}], "status": 429,
                                  "fault": "cut|stall|error|end", "afterPieces": 3, "delayMs": 50}
            """)

    @Option(help: "The loopback port to listen on. Port 0 selects a free port.")
    var port: UInt16 = 7510

    @Option(help: "The pause before each word, in milliseconds.")
    var delayMs: UInt16 = 40

    @Option(help: "Require this API key.")
    var apiKey: String?

    @Flag(inversion: .prefixedNo, help: "Require signatures to be returned byte for byte.")
    var exactSignatures = true

    func run() async throws {
        var settings = ScriptedModelServer.Configuration()
        settings.apiKey = apiKey
        settings.delayMs = Int(delayMs)
        settings.comparesSignatureBytes = exactSignatures
        let server = try await ScriptedModelServer.start(port: Int(port), configuration: settings)
        // Unbuffered, because a parent process waits for this line.
        try FileHandle.standardOutput.write(
            contentsOf: Data("scripted-model listening on \(server.url)\n".utf8))
        // Run until the process is killed. The server has no state to save, so it needs no signal handler.
        while true { try await Task.sleep(for: .seconds(3_600)) }
    }
}
