import ApusAgents
import ApusExampleActors
import ApusNode
import Foundation

@main
struct HelpDesk: Registry {
    static let environment: [String: String] = ProcessInfo.processInfo.environment

    let ticket: Ticket = Ticket(
        model: configuredModel() ?? TemplateModel(),
        servicesURL: environment["DESK_SERVICES_URL"] ?? "",
        mailSecret: environment["DESK_MAIL_SECRET"] ?? "")

    static func main() async throws { try await ApusNode.run(HelpDesk()) }
}
