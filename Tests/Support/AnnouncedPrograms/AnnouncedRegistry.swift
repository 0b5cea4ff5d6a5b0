import Apus
@_exported import ExampleActors

/// The example actors, and the actors with which `apus-load` verifies a cluster.
public struct AnnouncedRegistry: Registry {
    public let onboarding: Onboarding
    public let order: Order
    public let counter: Counter
    public let worker: Worker
    public let emailDrip: EmailDrip
    public let migration: Migration
    public let auction: Auction
    /// An auction that always lasts 24 hours, even if `day` shortens the other examples.
    public let longAuction: Auction
    public let checkout: Checkout
    public let agent: Agent
    public let orderProcessor: OrderProcessor
    public let verifyAccount = VerifyAccount()
    public let verifyTeller = VerifyTeller()
    public let verifyAlarm: VerifyAlarm
    public let verifyReminder = VerifyReminder()
    public let verifyPoison: VerifyPoison = VerifyPoison()
    package let remoteJob: RemoteJobs = RemoteJobs()
    package let remoteFiles: RemoteFiles = RemoteFiles()
    public let soakRun = SoakRun()
    public let soakArchive = SoakArchive()

    public init() { self.init(services: Services()) }

    public init(services: Services, day: Duration? = nil) {
        let examples = ExampleRegistry(services: services, day: day)
        onboarding = examples.onboarding
        order = examples.order
        counter = examples.counter
        worker = examples.worker
        emailDrip = examples.emailDrip
        migration = examples.migration
        auction = examples.auction
        longAuction = ExampleRegistry(services: services, day: .seconds(86_400)).auction
        checkout = examples.checkout
        agent = examples.agent
        orderProcessor = examples.orderProcessor
        verifyAlarm = VerifyAlarm(services: services)
    }
}
