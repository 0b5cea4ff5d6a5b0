// Fictional staff, customers and help center articles.

/**
 * @typedef {object} Mail
 * @property {string} name
 * @property {string} address
 * @property {string} subject
 * @property {string} text
 * @property {boolean} [isUrgent]
 * @property {{ name: string, type: string, content: string }[]} [files] with base64 content
 */

export const staff = [
  { sub: "maya", name: "Maya Chen", tenant: "fernway", company: "Fernway Outdoor" },
  { sub: "jonas", name: "Jonas Weber", tenant: "fernway", company: "Fernway Outdoor" },
  { sub: "ines", name: "Inês Duarte", tenant: "kiln", company: "Kiln Coffee" },
]

/** @param {string} name @param {string} subject @param {string} text @param {object} [more] @returns {Mail} */
const mail = (name, subject, text, more) =>
  ({ name, address: `${name.toLowerCase().replace(" ", ".")}@example.com`, subject, text, ...more })

/** @param {string} name @param {string} text */
const file = (name, text) => ({ name, type: "text/plain", content: Buffer.from(text).toString("base64") })

export const initialMails = [
  mail("Tom Okafor", "Locked out before a team order", "My password stopped working, and I must order today.",
    { isUrgent: true }),
  mail("Lena Fischer", "Exchange boots for a larger size", "The boots are too tight. Can I exchange them?"),
  mail("Diego Ramos", "Where is my parcel?", "The tracking page has not changed since Monday."),
  mail("Priya Nair", "Charged twice for order 58213",
    "Hello,\n\nI ordered the Ridge 2 tent on Friday, and my card was charged $349 twice. The receipt and my "
      + "statement are attached. Could you refund one of the payments?\n\nThanks,\nPriya", {
      files: [
        file("receipt-58213.txt", "Order 58213\nRidge 2 tent: $349.00\n"),
        file("statement.csv", "payee,amount\nFernway,349.00\nFernway,349.00\n"),
      ],
    }),
]

export const otherTenantMail = mail("Omar Haddad", "Grinder arrived damaged", "The hopper is broken.")

export const crashTestMails = [
  mail("Hana Sato", "Broken zipper on a new jacket", "The zipper was broken when I unpacked the jacket."),
  mail("Noah Berg", "Change my delivery address", "I have moved. Can you redirect my parcel?"),
  mail("Amara Diallo", "Refund for a returned stove", "I returned the stove last week. When is my refund due?"),
]

/** @type {[RegExp, string][]} */
const articles = [
  [/refund|charged/i, "We will refund the payment to your original card. It takes three to five business days "
    + "to appear on your statement."],
  [/password|log ?in/i, "Choose “Forgot password” on the sign-in page, and we will send you a new link."],
  [/exchange|size/i, "Exchanges are free for 60 days. You can print a prepaid label from your order page."],
  [/parcel|tracking/i, "We will contact the carrier about your parcel and update you by tomorrow."],
  [/broken|damaged/i, "I am sorry about the damage. We will ship a free replacement today."],
]

/** @param {string} words @returns {string} */
export const findArticle = words =>
  articles.find(([pattern]) => pattern.test(words))?.[1] ?? "We are looking into this and will update you today."
