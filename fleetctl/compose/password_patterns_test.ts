import { assertEquals } from "@std/assert";
import { markPasswords, passwordsInFile } from "./password_patterns.ts";
import { valueOf } from "./values.ts";

function passwordsIn(text: string, name = ""): string[] {
  const origin = { name, passwords: new Set<string>() };
  markPasswords(valueOf(text, origin), name);
  return [...origin.passwords];
}

Deno.test("a variable's name tells a password from a setting about one", () => {
  const passwords = "DB_PASSWORD PGPASSWORD DBPASS DB_PW MYSQL_PWD JWT_SECRET SECRET_KEY_BASE PASSWORD_ADMIN APP_KEY " +
    "API_KEY_2 GITHUB_TOKEN WIFI_PSK apiKey spring.datasource.password GF_SECURITY_ADMIN_PASSWORD PRIVATEKEY " +
    "NEO4J_AUTH DB_PASS_ROOT DB_PASSWORD_USER APP_KEYS SMTP_CREDENTIALS ENCRYPTIONKEY ADMINPW client-key-data";
  const settings = "PWD KEY DB_USER PASSWORD_FILE PASSWORD_MIN_LENGTH TOKEN_TTL TOKEN_URL SECRET_NAME PUBLIC_KEY " +
    "PROXY_PASS CACHE_BYPASS KEYCLOAK_ADMIN MAX_TOKENS KEYBOARD SECRET_KEY_ID SMTP_AUTH PASS_HOST_HEADER " +
    "ACCESS_TOKEN_MINUTES TOKEN_REFRESH_INTERVAL PASSWORD_HASHER MAX_TOKEN";
  const isPassword = (name: string) => passwordsIn("hunter2", name).length > 0;
  assertEquals(`${passwords} ${settings}`.split(" ").filter(isPassword), passwords.split(" "));
});

Deno.test("a switch or a path is no password, but digits and base64 with slashes are", () => {
  const passwords = ["1234", "/Xk3/9fQa+z/Ab", "/Xk3/9fQaz", "$2y$05$abc", "$ecret"];
  const others = [
    "",
    "true",
    "No",
    "1",
    "/run/secrets/db",
    "./certs/key",
    "server.key",
    "/mnt/certs/key",
    "account.json",
  ];
  assertEquals([...passwords, ...others].flatMap((text) => passwordsIn(text, "TLS_KEY")), passwords);
});

Deno.test("the text around a password gives it away", () => {
  for (
    const text of [
      "postgres://app:hunter2@db/shop",
      "redis://:hunter2@cache",
      "app:hunter2@tcp(db:3306)/shop",
      "Server=db;User Id=sa;Password=hunter2;Encrypt=false",
      "https://hooks.example/?token=hunter2&page=2",
      "serve --db-password=hunter2 --port 80",
      "serve --token hunter2",
      "java -Dspring.datasource.password=hunter2",
      "redis-server --requirepass hunter2",
      "redis-cli -a hunter2 ping",
      "mysqladmin ping -uroot -phunter2",
      "mosquitto_sub -u app -P hunter2",
      "curl -f -u app:hunter2 localhost",
      'curl -H "Authorization: Bearer hunter2"',
      `{"user":"app","password":"hunter2"}`,
      "[Interface]\nPrivateKey = hunter2",
      "advanced:\n  network_key: hunter2",
      "<password>hunter2</password>",
      "CREATE USER app WITH PASSWORD 'hunter2';",
      "define('DB_PASSWORD', 'hunter2');",
      "machine git.example login app password hunter2",
      "connection cloud\npassword hunter2\n",
    ]
  ) assertEquals(passwordsIn(text), ["hunter2"], text);
});

Deno.test("a password may begin like a placeholder, or be a part of a URL", () => {
  for (const password of ["%40hunter2", "%C3%A4hunter2", "%hunter2", "$hunter2!x"]) {
    assertEquals(passwordsIn(`postgres://app:${password}@db`), [password]);
    assertEquals(passwordsInFile("app.ini", `password = ${password}`), [password]);
  }
  const token = "hunter2".repeat(3);
  for (const url of [`https://${token}@git.example/shop`, `https://hooks.slack.com/services/${token}`]) {
    assertEquals(passwordsIn(url), [token]);
  }
});

Deno.test("a text that only mentions a password has none", () => {
  for (
    const text of [
      "http://db:5432/@shop",
      "registry.example/token:2",
      "serve --password-file /run/secrets/db --no-password --port 80",
      'mysqladmin ping -p"$MYSQL_PASSWORD"',
      "serve --password=$(cat /run/secrets/db)",
      "password = %DB_PASSWORD%\nsecret = %(secret)s\ntoken=%s\napi_key $key;\npassword=$WORD;",
      "# password = hunter2",
      "password: !secret db\ntoken: '{{ token }}'\nsecret:\n  name: db",
      "if password == other",
    ]
  ) assertEquals(passwordsIn(text), [], text);
});

Deno.test("a file holds a password by its content or its name, but not as an expression in a program", () => {
  const holders = {
    "server.pem": "-----BEGIN EC PRIVATE KEY-----\nMHcC\n-----END EC PRIVATE KEY-----\n",
    "old.pem": "-----BEGIN RSA PRIVATE KEY-----\nProc-Type: 4,ENCRYPTED\n",
    "client.p12": "0\ufffd",
    "der.key": "0\ufffd",
    "db_password.txt": "hunter2\n",
    "htpasswd": "admin:$apr1$abc$def\n",
    "config.php": "$config['password'] = 'hunter2';",
    "configuration.yaml": `advanced:\n  network_key:${"\n    - 7".repeat(16)}`,
    "acme.json": `{"Account": {"PrivateKey": "MIIJ"}}`,
  };
  const others = {
    "ca.pem": "-----BEGIN CERTIFICATE-----\nMIIB\n-----END CERTIFICATE-----\n",
    "app.js": "login({password: form.password}); const token = await next();",
    "package.json": `{"dependencies": {"registry-auth-token": "^4.2.1"}}`,
    "empty.p12": "",
  };
  const found = Object.entries({ ...holders, ...others }).filter((file) => passwordsInFile(...file).length > 0);
  assertEquals(found.map(([name]) => name), Object.keys(holders));
});
