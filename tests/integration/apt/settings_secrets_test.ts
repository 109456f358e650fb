/** Which files the build of the settings refuses to publish without a login. */
import { assertEquals, assertMatch, assertStringIncludes } from "@std/assert";
import { Buffer } from "node:buffer";
import { generateKeyPairSync, randomBytes } from "node:crypto";
import { test, type Workspace } from "./workspace.ts";

const { privateKey, publicKey } = generateKeyPairSync("ec", { namedCurve: "P-256" });
const PEM = privateKey.export({ type: "pkcs8", format: "pem" }).toString();
const WIREGUARD = randomBytes(32).toString("base64");
const PROFILES = "etc/NetworkManager/system-connections";
const PROFILE = `${PROFILES}/shop.nmconnection`;
const WIFI = "[wifi]\nssid=shop\n[wifi-security]\nkey-mgmt=wpa-psk\n";

const SECRETS: Record<string, string | Uint8Array> = {
  [PROFILE]: `${WIFI}psk=s3cret`,
  [`${PROFILES}/Wired connection 1`]: "[802-1x]\nidentity=till\npassword=s3cret\n",
  [`${PROFILES}/wg.nmconnection`]: `[wireguard]\nprivate-key=${WIREGUARD}\n`,
  "etc/wpa_supplicant/wpa_supplicant.conf": 'network={\n\tssid="shop"\n\tpsk="s3cret"\n}\n',
  "etc/wpa_supplicant/commented.conf": '#psk="s3cret"\n',
  "etc/hostapd/hostapd.conf": "wpa_passphrase=s3cret\n",
  "var/lib/iwd/shop.psk": "[Security]\nPassphrase=s3cret\n",
  "var/lib/iwd/shop.8021x": "[Security]\nEAP-PEAP-Phase2-Password=s3cret\n",
  "etc/netplan/block.yaml": "access-points:\n  shop:\n    password: s3cret\n",
  "etc/netplan/flow.yaml": 'access-points: {shop: {"password": "s3cret"}}\n',
  "etc/netplan/next-line.yaml": "access-points:\n  shop:\n    password: # why\n\n      # and how\n      s3cret\n",
  "etc/netplan/comment.yaml": "access-points: # password: s3cret\n",
  "etc/netplan/hash.yaml": 'access-points:\n  shop:\n    password: "s3cret: #1"\n',
  "etc/wpa_supplicant/quoted.conf": 'psk="ext:s3cret"\n',
  [`${PROFILES}/ext`]: "psk=ext:s3cret\n",
  "etc/wireguard/pub-wifi.key": `${WIREGUARD}\n`,
  "etc/wireguard/republic.key": `${WIREGUARD}\n`,
  "etc/netplan/tunnel.yaml": `mode: wireguard\n  key: ${WIREGUARD}\n`,
  "etc/network/interfaces.d/wlan0": "iface wlan0 inet dhcp\n  wpa-ssid shop\n  wpa-psk s3cret\n",
  "etc/default/till": "WIFI_PASSWORD='s3cret'\n",
  "usr/local/sbin/connect": "#!/bin/sh\nnmcli device wifi connect shop password s3cret\n",
  "usr/local/sbin/continued": "#!/bin/sh\nnmcli connection modify shop \\\n  wifi-sec.psk s3cret\n",
  "usr/local/sbin/indirect": '#!/bin/sh\nPW=s3cret\nnmcli device wifi connect "$1" password "$PW"\n',
  "usr/local/sbin/iwd": "#!/bin/sh\niwctl --passphrase s3cret station wlan0 connect shop\n",
  "usr/local/sbin/pi": '#!/bin/sh\nraspi-config nonint do_wifi_ssid_passphrase "Our shop" s3cret\n',
  "usr/local/sbin/wpa": "#!/bin/sh\nwpa_passphrase shop 's3cret' >/etc/wpa.conf\n",
  "etc/default/prefixed": "SHOP_WIFI_PASSWORD=s3cret\n",
  "etc/systemd/system/till.service": '[Service]\nEnvironment="WIFI_PASSWORD=s3cret"\n',
  "etc/till.json": '{"wifiPassword": "s3cret"}',
  "etc/netplan/passthrough.yaml": 'passthrough:\n  wifi-security.psk: "s3cret"\n',
  "etc/hostapd/hostapd.wpa_psk": "00:00:00:00:00:00 s3cret\n",
  [`${PROFILES}/dollar`]: "psk=$(s3cret\n",
  [`${PROFILES}/raw`]: "[802-1x]\npassword-raw=115;51;\n",
  [`${PROFILES}/embedded`]: "[802-1x]\nprivate-key=data:;base64,MIIEvQ\n",
  "etc/wireguard/wg0.conf": `[Interface]\nPrivateKey = ${WIREGUARD}\n`,
  "etc/wireguard/privatekey": `${WIREGUARD}\n`,
  "etc/openvpn/client/shop.conf": `client\n<key>\n${PEM}</key>\n`,
  "etc/openvpn/ta.key": "-----BEGIN OpenVPN Static key V1-----\n",
  "etc/ssl/private/till.der": privateKey.export({ type: "pkcs8", format: "der" }),
  "etc/ssl/private/till.p12": Buffer.from("308209a10201033082", "hex"),
  "root/.ssh/id_ed25519": "-----BEGIN OPENSSH PRIVATE KEY-----\nb3Blbn\n",
  "etc/apt/auth.conf.d/vendor.conf": "machine vendor.example login till password s3cret\n",
  "etc/apt/sources.list.d/vendor.list": "deb https://till:s3cret@vendor.example/ stable main\n",
  "opt/till/account.json": JSON.stringify({ key: PEM }),
  "opt/till/windows.pem": PEM.replaceAll("\n", "\r\n"),
  "opt/till/notepad.ppk": Buffer.from("\ufeffPuTTY-User-Key-File-3: ssh-ed25519\r\n", "utf16le"),
};

const HARMLESS: Record<string, string | Uint8Array> = {
  [`${PROFILES}/asks.nmconnection`]:
    `${WIFI}psk=\npsk-flags=1\n[802-1x]\npassword-flags=1\nprivate-key=/etc/till.key\n`,
  "etc/wpa_supplicant/tls.conf": 'ssid="shop"\nkey_mgmt=WPA-PSK WPA-EAP\npsk=""\nprivate_key="/etc/till.key"\n',
  "etc/network/interfaces.d/wlan1": "  wpa-ssid shop\n  wpa-key-mgmt WPA-PSK SAE\n",
  "etc/netplan/open.yaml": "access-points:\n  shop:\n    auth:\n      key-management: psk\n",
  "etc/systemd/network/wg0.netdev": `PrivateKeyFile=/etc/wg.key\nPublicKey = ${WIREGUARD}\n`,
  "etc/wireguard/server.pub": `${WIREGUARD}\n`,
  "etc/wireguard/publickey": `${WIREGUARD}\n`,
  "etc/wireguard/server_public.key": `${WIREGUARD}\n`,
  "etc/wpa_supplicant/external.conf": 'network={\n\tssid="shop"\n\tpsk=ext:shop\n\tpassword=ext:till\n}\n',
  "etc/netplan/none.yaml": "access-points:\n  shop:\n    password: # none\n    hidden: true\n",
  "etc/ssl/till.der": publicKey.export({ type: "spki", format: "der" }),
  "etc/ssl/till.pem": publicKey.export({ type: "spki", format: "pem" }),
  "etc/ssh/sshd_config.d/site.conf": "PasswordAuthentication no\n",
  "usr/local/sbin/reads": '#!/bin/sh\npsk=$(cat /boot/psk)\nnmcli device wifi connect "$1" password "$2"\n',
  "usr/local/sbin/asks": '#!/bin/sh\n# wpa_passphrase reads the password.\nwpa_passphrase "Our shop" </boot/psk\n',
  "etc/apt/sources.list.d/open.list": "# https://USER:PASSWORD@HOST/\ndeb https://vendor.example:8443/ stable main\n",
  "opt/till/labels.yaml": "password: Your password\n",
  "opt/till/program": "\x7fELF\0-----BEGIN PRIVATE KEY-----\n",
};

function ship(space: Workspace, files: Record<string, string | Uint8Array>): void {
  for (const [path, content] of Object.entries(files)) {
    space.write({ [`settings/files/${path}`]: "" });
    Deno.writeFileSync(`${space.folder}/settings/files/${path}`, Buffer.from(content));
  }
}

test("the build names each file with a Wi-Fi password or a private key, and publishes nothing", async (space) => {
  ship(space, { ...SECRETS, ...HARMLESS });
  const { code, err } = await space.build();
  const named = /cannot publish (.*?): anyone/.exec(err)?.[1]?.replaceAll("settings/files/", "").split(", ");
  assertEquals(named, Object.keys(SECRETS).toSorted());
  assertMatch(err, /^[^\n]*--has-login.*public-files.*already shipped deletes it on the devices[^\n]*\n?$/);
  assertEquals([code, err.includes("s3cret"), space.has("apt")], [1, false, false]);
});

test("the build publishes a secret behind a login, or if that very file may be public", async (space) => {
  ship(space, { [PROFILE]: `${WIFI}psk=s3cret`, "etc/guests wifi": "psk=welcome" });
  assertEquals((await space.build("--has-login")).code, 0);
  space.remove("apt");
  space.write({ "settings/public-files": "\ufeff# It is on the menu.\r\n/etc/guests wifi \r\n" });
  assertStringIncludes((await space.build()).err, `cannot publish settings/files/${PROFILE}: `);
  space.write({ "settings/public-files": `etc/guests wifi\nfiles/${PROFILE}` });
  await space.install();
  assertStringIncludes(space.read(`device/${PROFILE}`), "psk=s3cret");
});

test("no settings may replace the subscription's login", async (space) => {
  ship(space, { "etc/apt/auth.conf.d/harmony-fleet-subscription.conf": "" });
  const { code, err } = await space.build("--has-login");
  assertEquals([code, err.includes("settings may not replace this file")], [1, true]);
});
