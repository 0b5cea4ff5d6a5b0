import Apus
@_exported import ExampleWorkflows
import Foundation

/// All example actors. A property's name is the kind's name in URLs.
public struct ExampleRegistry: Registry {
    public let onboarding: Onboarding
    public let order: Order
    public let counter: Counter
    public let worker: Worker
    public let emailDrip: EmailDrip
    public let migration: Migration
    public let auction: Auction
    public let checkout: Checkout
    public let agent: Agent
    public let orderProcessor: OrderProcessor
    public let library = Library()
    public let subscription = Subscription(
        secret: ProcessInfo.processInfo.environment["STRIPE_WEBHOOK_SECRET"] ?? "")

    public init() { self.init(services: Services()) }

    /// - Parameter day: the length of a day in the email drip and the auction. The default is
    ///   `APUS_EXAMPLE_DAY_SECONDS`, or else 24 hours.
    public init(services: Services, day: Duration? = nil) {
        let workflows = BasicWorkflows(services: services, day: day)
        onboarding = workflows.onboarding
        order = workflows.order
        counter = workflows.counter
        worker = workflows.worker
        emailDrip = workflows.emailDrip
        migration = workflows.migration
        auction = workflows.auction
        checkout = workflows.checkout
        agent = Agent(model: configuredModel() ?? MockModel(services: services))
        orderProcessor = workflows.orderProcessor
    }
}
