// tests/conformance compiles this as CommonJS with module node16, against the installed package.

import { Client, type Holder } from "kahuna-client";

export const holders: Promise<Holder[]> = new Client("127.0.0.1:6379", { label: "app", password: async () => "secret" }).mutex("lock").holders();
