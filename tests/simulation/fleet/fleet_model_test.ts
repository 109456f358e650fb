import { testSeeds } from "./test_seeds.ts";

// Each of these seeds has shown a wrong rule.
testSeeds([
  136,
  179,
  204,
  247,
  410,
  50118,
  60023,
  60114,
  70111,
  80033,
  80177,
  90057,
  100113,
  100272,
  110140,
  110192,
  130073,
  130106,
], { plain: true });
testSeeds([2701393, 2702635, 2702639, 2702684, 2702795]);
