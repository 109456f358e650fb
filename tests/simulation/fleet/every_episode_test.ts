import { testSeeds } from "./test_seeds.ts";

// Between them, these seeds tell every episode. They take two minutes, so the default run leaves this file out.
testSeeds([...Array(41).keys(), 41, 43, 44, 57, 60, 61, 71, 76, 83, 93, 94, 97]);

// A release of only the server was blamed for the earlier failures of its client.
testSeeds([7033]);

// Devices that have missed a release of the job begin the next change by downloading that job.
testSeeds([90911]);

// A restore forgets that a mistyped secret has restarted the containers of a wave.
testSeeds([20270181]);

// A secret is set back while some devices cannot download a good workload, which must still finish.
testSeeds([2701613]);

// A first wave waits for a health check that never passes.
testSeeds([3100592]);

// A deployment silences one whole site, which has most of the canaries.
testSeeds([6000257]);

// A narrower selector takes away most of a secret's first wave, including devices that took nothing but the secret.
testSeeds([6000158]);

// A device that is retired and reinstated during a hold goes on with the bad workload that it had.
testSeeds([6000236]);

// A workload silences most devices of one ring, which has also taken a good release. Then a new device joins.
testSeeds([7000060]);

// A fix fails on some canaries, while the devices that lack it crash every four minutes.
testSeeds([7100277]);
