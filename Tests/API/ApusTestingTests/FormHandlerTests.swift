import Apus
import ApusClient
import ApusTesting
import Testing

@Suite("Handlers of forms") struct FormHandlerTests {
    private struct Inbox: DurableActor {
        struct Queues: Declarations { let sizes: Queue<Int> = Queue() }

        var webhooks: [Webhook<Self>] {
            ["text", "bytes"].map { name in
                Webhook(name, to: \.sizes, signature: .github(secrets: ["secret"])) { request in
                    let part = try request.formParts()[0]
                    let size: Int = name == "text" ? part.text.count : part.bytes.count
                    return WebhookMessage(size, key: ["a"], eventID: name)
                }
            }
        }
    }

    private struct Mail: Registry { let inbox: Inbox = Inbox() }

    @Test(
        "A form is rejected only if its handler reads garbled text",
        arguments: [
            ("", "a", false), ("", "\u{FC}", true), ("\r\nContent-Transfer-Encoding: base64", "QQ==", true),
            ("; filename=a", "\u{FC}", false), ("\r\nContent-Type: image/png", "\u{FC}", false),
        ])
    func garbledTextIsRejected(header: String, content: String, isGarbled: Bool) async throws {
        let node = try await TestNode(Mail())
        let form = "--b\r\nContent-Disposition: form-data; name=f\(header)\r\n\r\n\(content)\r\n--b--"
        for name in ["text", "bytes"] {
            var code: ActorError.Code?
            do {
                try await node.sendWebhook(
                    name, of: \.inbox, bytes: form.unicodeScalars.map { UInt8($0.value) },
                    headers: ["Content-Type": "multipart/form-data; boundary=b"])
            } catch let error as ActorError {
                code = error.typedCode
            }
            #expect(code == (isGarbled && name == "text" ? .validationFailed : nil))
        }
    }
}
